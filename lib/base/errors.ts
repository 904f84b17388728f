/** Expected failures. A bug in this program is reported with `assert` instead. */

import { defaultErrorCode, type ErrorCode, peerErrorTexts } from './error-codes.ts';

/** An error for a client or a peer. The message is the complete RESP error, prefix included. */
export class RedisError extends Error {
  readonly code: ErrorCode;

  constructor(text: string, code: ErrorCode = defaultErrorCode(text)) {
    super(text);
    this.name = 'RedisError';
    this.code = code;
  }

  /** True for the reply of a command that has run. A script can return any text, even a refusal's. */
  get isResult(): boolean {
    return false;
  }
}

/**
 * Returned when this node is no longer the coordinator. The write was not applied, so the sender
 * may retry it.
 */
export class NotCoordinator extends RedisError {
  constructor() {
    super(peerErrorTexts.notCoordinator, 'not-coordinator');
  }
}

export function hasCode(error: unknown, code: ErrorCode): boolean {
  return error instanceof RedisError && error.code === code;
}

/** True if the ring could not serve the request. Nothing was written, and a retry may succeed. */
export function isUnavailable(error: unknown): boolean {
  return hasCode(error, 'unavailable') || hasCode(error, 'not-coordinator');
}

export const syntaxError = 'ERR syntax error';
export const wrongType = 'WRONGTYPE Operation against a key holding the wrong kind of value';
export const notAnInteger = 'ERR value is not an integer or out of range';

const storeErrorCodes = {
  locked: 'the data directory is in use by another process',
  'cannot-open': 'the data directory cannot be opened',
  format: 'the data directory has a format that this version does not support',
  corrupt: 'a stored record fails its checksum',
  fenced: 'an earlier write failed',
  unknown: 'the outcome of this write is unknown',
  full: 'no space left on device',
  io: 'the storage failed',
  closed: 'the storage is closed',
} as const;

export type StoreErrorCode = keyof typeof storeErrorCodes;

export function isStoreErrorCode(code: string): code is StoreErrorCode {
  return Object.hasOwn(storeErrorCodes, code);
}

/** A failure of the disk or the storage engine. */
export class StoreError extends Error {
  readonly code: StoreErrorCode;
  readonly detail: string | undefined;

  constructor(code: StoreErrorCode, detail?: string, cause?: unknown) {
    super(detail === undefined ? storeErrorCodes[code] : `${storeErrorCodes[code]}: ${detail}`, {
      cause,
    });
    this.name = 'StoreError';
    this.code = code;
    this.detail = detail;
  }
}

/**
 * Unlike `instanceof`, also recognizes Node.js errors under Jest, which replaces the `Error` class.
 */
export function isError(value: unknown): value is Error {
  return Object.prototype.toString.call(value) === '[object Error]';
}

/** Aborts a transaction body that needs data that has not been loaded. It is then run again. */
export class NotLoadedError extends Error {}
export const notLoaded: NotLoadedError = new NotLoadedError(
  'the transaction needs data that is not loaded yet',
);

/** True if the error guarantees that the write was not applied. */
export function isDefiniteFailure(failure: unknown): boolean {
  if (failure instanceof StoreError) return failure.code !== 'unknown';
  return failure instanceof RedisError && failure.code !== 'uncertain';
}

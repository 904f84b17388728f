/**
 * The state of a live import, as JSON objects with `"version": 1`:
 *
 *   `SavedImport`     the `import-state` file
 *   `ImportMessage`   the request and the reply of peer message 91
 *
 * Readers ignore unknown fields. Version 0.3.0 knows none of the optional ones except `checkpoint` and
 * `progress`.
 */

import { CodecError } from '../../base/byte-reader.ts';
import type { DataSize } from '../../replication/eviction/policy.ts';
import type { ImportRequest } from '../core/deps.ts';

/** The part that all members store. They keep the version that `supersedes` the others. */
export interface ImportRecord {
  /** Identifies the import. Expiry is frozen at this time. */
  readonly startedAtMs: number;
  /** True from REPLICAOF until REPLICAOF NO ONE. The ring is read-only meanwhile. */
  readonly isActive: boolean;
  /** Incremented with each change. */
  readonly revision: number;
  /** The ID of the node that follows the source. */
  readonly importer: string;
  readonly host: string;
  readonly port: number;
  /** True once all data in the ring is the import's, which may then erase it. */
  readonly ownsData: boolean;
  /** Why the import has failed or was ended incomplete. Otherwise empty. */
  readonly failure: string;
  /** What an operator has vouched for when ending the import. */
  readonly caveat?: string | undefined;
}

export const noImport: ImportRecord = {
  startedAtMs: 0,
  isActive: false,
  revision: 0,
  importer: '',
  host: '',
  port: 0,
  ownsData: false,
  failure: '',
};

/** The end of an import wins over any concurrent change to it. */
export function supersedes(a: ImportRecord, b: ImportRecord): boolean {
  if (a.startedAtMs !== b.startedAtMs) return a.startedAtMs > b.startedAtMs;
  if (a.isActive !== b.isActive) return b.isActive;
  return a.revision === b.revision ? a.importer > b.importer : a.revision > b.revision;
}

/** The options of DYN.REPLICAOF. Only the importing node stores them. */
export interface ImportOptions extends Omit<ImportRequest, 'host' | 'port'> {
  /** Set once the source has turned out to be a node of a cluster. */
  readonly isCluster?: boolean;
}

export const defaultOptions: ImportOptions = {
  mayFlush: false,
  usesTls: false,
  user: '',
  password: '',
};

/** Where to resume the stream. It exists only between a clean shutdown and the next start. */
export interface ResumePoint {
  readonly replicationId: string;
  readonly offset: number;
  readonly db: number;
}

export interface ImportProgress {
  /** `connecting`, `downloading`, `loading` or `streaming`. */
  readonly status: string;
  /** The error that is being retried, or empty. */
  readonly error: string;
  readonly replicationId: string;
  readonly receivedOffset: number;
  readonly appliedOffset: number;
  readonly lagBytes: number;
  readonly lagMs: number;
  /** 0 if the size is not known yet. */
  readonly snapshotBytes: number;
  readonly downloadedBytes: number;
  readonly totalKeys: number;
  readonly processedKeys: number;
  readonly fullSyncs: number;
  readonly partialSyncs: number;
  /** Wall-clock times, or 0 for never. */
  readonly lastIoAtMs: number;
  readonly downAtMs: number;
}

export const initialProgress: ImportProgress = {
  status: 'connecting',
  error: '',
  replicationId: '',
  receivedOffset: 0,
  appliedOffset: 0,
  lagBytes: 0,
  lagMs: 0,
  snapshotBytes: 0,
  downloadedBytes: 0,
  totalKeys: 0,
  processedKeys: 0,
  fullSyncs: 0,
  partialSyncs: 0,
  lastIoAtMs: 0,
  downAtMs: 0,
};

export interface SavedImport {
  /** Identifies the ring, so that a node does not carry its import into another one. */
  readonly ring: string;
  readonly record: ImportRecord;
  readonly options: ImportOptions;
  /** The field's name is part of the format. */
  readonly checkpoint?: ResumePoint | undefined;
}

export interface ImportMessage {
  readonly record: ImportRecord;
  /** Asks the importing node to apply the commands that it has received, and end the import. */
  readonly requestsEnd: boolean;
  /** Sent by the importing node. */
  readonly progress?: ImportProgress | undefined;
  /** Accompanies `requestsEnd`. The request is repeated with the same ID until it is answered. */
  readonly end?: { readonly id: number; readonly mode: string } | undefined;
  /** The importing node's error for the latest request that did not end the import. */
  readonly refusal?: { readonly id: number; readonly error: string } | undefined;
  readonly size?: DataSize | undefined;
}

const version = 1;

export function encodeImportState(state: SavedImport | ImportMessage): Buffer {
  return Buffer.from(`${JSON.stringify({ version, ...state })}\n`);
}

export function decodeSavedImport(bytes: Buffer): SavedImport {
  const found = parse(bytes);
  const { ring, options } = conform(found, { ring: '', options: defaultOptions });
  const newer = optional((found as { options: object }).options, {
    selection: '',
    isCluster: false,
  });
  return {
    ring,
    record: recordIn(found),
    options: { ...options, ...newer },
    ...optional(found, { checkpoint: { replicationId: '', offset: 0, db: 0 } }),
  };
}

export function decodeImportMessage(bytes: Buffer): ImportMessage {
  const found = parse(bytes);
  return {
    record: recordIn(found),
    ...conform(found, { requestsEnd: false }),
    ...optional(found, {
      progress: initialProgress,
      end: { id: 0, mode: '' },
      refusal: { id: 0, error: '' },
      size: { usedBytes: 0, limitBytes: 0, evicts: false, evictedKeys: 0 },
    }),
  };
}

function recordIn(found: object): ImportRecord {
  const { record } = conform(found, { record: noImport });
  return { ...record, ...optional((found as { record: object }).record, { caveat: '' }) };
}

/** Like `conform`, but skips the fields that `value` lacks. */
function optional<T extends object>(value: object, example: T): Partial<T> {
  const present = Object.entries(example).filter(([name]) => name in value);
  return conform(value, Object.fromEntries(present)) as Partial<T>;
}

function parse(bytes: Buffer): object {
  let found: object;
  try {
    found = JSON.parse(bytes.toString());
  } catch {
    throw new CodecError('the import state is not valid JSON');
  }
  const stored = conform(found, { version }).version;
  if (stored !== version)
    throw new CodecError(`the import state has the unknown version ${stored}`);
  return found;
}

/** Returns the fields of `value` that `example` has, and throws unless their types match. */
function conform<T>(value: unknown, example: T): T {
  const isValid = typeof value === 'number' ? Number.isSafeInteger(value) : value !== null;
  if (!isValid || typeof value !== typeof example)
    throw new CodecError('the import state has an invalid field');
  if (typeof example !== 'object') return value as T;
  const fields = Object.entries(example as object).map(([name, field]) => [
    name,
    conform((value as Record<string, unknown>)[name], field),
  ]);
  return Object.fromEntries(fields);
}

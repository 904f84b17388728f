/** Converts simulated operations to Redis commands and classifies their replies. */
import type { CommandArg } from './sim-connection.ts';
import type { Operation } from './workload.ts';

export type OperationState = 'open' | 'acknowledged' | 'refused' | 'uncertain';

export const waitTimeoutMs = 50;
export const setRangeOffsets = 4;

/** Returns the command for an operation. Exchanges and scans build their own series of requests. */
export function commandFor(operation: Operation, context: string): readonly CommandArg[] {
  const { id, kind, key, other, ttlMs } = operation;
  const value = `v${id}.`;
  switch (kind) {
    case 'get':
    case 'del':
    case 'getdel':
    case 'incr':
    case 'exchange':
      return [kind, key];
    case 'mget':
      return [kind, key, other];
    case 'set':
    case 'setnx':
      return [kind, key, value];
    case 'append':
      return [kind, key, `<${id}>`];
    case 'setrange':
      return [kind, key, (id % setRangeOffsets) * 8, `<${String(id).padStart(6, '0')}>`];
    case 'expire':
      return ['pexpire', key, ttlMs];
    case 'mset':
    case 'msetnx':
      return [kind, key, value, other, value];
    case 'rename':
    case 'copy':
      return kind === 'copy' ? [kind, key, other, 'replace'] : [kind, key, other];
    case 'wait':
      return [kind, 1 + (id % 3), waitTimeoutMs];
    case 'scan':
      return [kind, 0, 'count', 1 + (id % 5)];
    case 'keys':
      return [kind, '*'];
    case 'dyn-get':
      return ['dyn.get', key];
    case 'dyn-put':
      return ['dyn.put', key, context, value];
    case 'dyn-del':
      return ['dyn.del', key, context];
    case 'flush':
      return ['flushdb'];
  }
}

/** Returns the keys to which the operation writes its unique value. */
export function keysWrittenBy({ kind, key, other }: Operation): readonly string[] {
  switch (kind) {
    case 'set':
    case 'setnx':
    case 'append':
    case 'setrange':
    case 'dyn-put':
    case 'exchange':
      return [key];
    case 'mset':
    case 'msetnx':
      return [key, other];
    default:
      return [];
  }
}

/** Returns all keys that the operation may modify or delete. */
export function keysChangedBy(operation: Operation): readonly string[] {
  const { kind, key, other } = operation;
  switch (kind) {
    case 'get':
    case 'mget':
    case 'wait':
    case 'scan':
    case 'keys':
    case 'dyn-get':
    case 'flush':
      return [];
    case 'rename':
      return [key, other];
    case 'copy':
      return [other];
    case 'mset':
    case 'msetnx':
      return [key, other];
    default:
      return [key];
  }
}

/** Time allowed for a forwarded transaction, in multiples of the request timeout. */
const timeoutsPerTransaction = 4;

/** Returns the time allowed for an operation, in multiples of the request timeout. */
export function timeoutMultiplier({ kind, together }: Operation, tracks: boolean): number {
  if (together === 'exec' || kind === 'msetnx') return timeoutsPerTransaction;
  switch (kind) {
    // With context tracking, keys are handled one at a time and deletes take the slot lock.
    case 'mget':
      return tracks ? 2 : 1;
    // An MSET that times out as a transaction is repeated key by key.
    case 'mset':
      return 2;
    case 'del':
    case 'getdel':
      return tracks ? timeoutsPerTransaction : 1;
    case 'rename':
    case 'copy':
      return 3;
    case 'exchange':
      return 2 + timeoutsPerTransaction;
    default:
      return 1;
  }
}

export function isError(reply: unknown): reply is string {
  return typeof reply === 'string' && /^-[A-Z]/.test(reply);
}

export function classifyReply({ kind }: Operation, reply: unknown): OperationState {
  if (isError(reply)) return reply.startsWith('-UNCERTAIN') ? 'uncertain' : 'refused';
  const isConditionUnmet = (kind === 'setnx' || kind === 'msetnx') && reply === 0;
  return isConditionUnmet || (kind === 'exchange' && reply === '*nil') ? 'refused' : 'acknowledged';
}

export function formatReply(reply: unknown): string {
  const text = JSON.stringify(reply) ?? 'nothing';
  return text.length > 200 ? `${text.slice(0, 200)}...` : text;
}

export function describeError(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

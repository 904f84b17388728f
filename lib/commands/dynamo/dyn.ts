/**
 * The DYN commands, which expose Dynamo features that Redis lacks: reading a key's siblings and
 * causal context, writing with a context to resolve conflicts, per-connection quorums, and key
 * placement.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { liveSiblings } from '../../model/causal/visible.ts';
import { MapReply, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type {
  KeyExplanation,
  PutRequest,
  ReadOptions,
} from '../../replication/coordinator/common/coordinator.ts';
import { collectionHasNoSiblingsMessage } from '../../replication/coordinator/common/update-core.ts';
import { type Call, type Command, type Handler, wallMsOf } from '../core/command.ts';
import { isCollection } from '../keyspace/access.ts';
import { put } from '../keyspace/tracked.ts';
import type { AccessPath } from '../metadata/command-metadata.ts';
import { firstArgument } from '../metadata/command-metadata.ts';
import {
  argument,
  type ExpiryOption,
  expiryInstant,
  integerWithin,
  isWord,
  Options,
} from '../protocol/arguments.ts';
import { version } from '../transactions/versions.ts';
import { contextCommand } from './dyn-context.ts';
import { explainElement, getElement, namesElement } from './dyn-element.ts';
import { ringCommand } from './dyn-ring.ts';

/** Parses the value of an `R n` or `W n` option, which must be between 1 and N. */
function replicaCount(call: Call, letter: 'R' | 'W', text: Buffer): number {
  const { n } = call.coordinator.quorum(call.session.db);
  return integerWithin(text, 1, n, `ERR ${letter} must be between 1 and ${n}`);
}

const dynGet: Handler = (call, args) => {
  if (namesElement(args)) return getElement(call, args);
  const { session, coordinator } = call;
  const key = argument(args, 1);
  const seal = sealerOf(call, key);
  const options = new Options(args, 2);
  let { r } = session;
  let local = false;
  while (!options.done) {
    if (options.take('r')) r = replicaCount(call, 'R', options.value());
    else if (options.take('local')) local = true;
    else options.refuse();
  }
  const readOptions: ReadOptions = { local, ...(r !== undefined && { r }) };
  return andThen(coordinator.readRecord(session.db, key, readOptions), (record) =>
    record === undefined ? null : shownRecord(call, record, seal),
  );
};

function pathOfGet(args: readonly Buffer[]): AccessPath {
  if (namesElement(args)) return 'change';
  return args.some((word, at) => at > 1 && isWord(word, 'local')) ? 'local' : 'read';
}

function shownRecord(call: Call, record: Record, seal: (vv: VersionVector) => string): Reply {
  const live = liveSiblings(record, wallMsOf(call));
  if (isCollection(live[0])) throw new RedisError(collectionHasNoSiblingsMessage);
  return [seal(record.vv), live.map(({ bytes }) => bytes)];
}

/**
 * Returns a function that encodes a version vector as a context for this key. The key is copied, so
 * the function can outlive the request buffer.
 */
function sealerOf(call: Call, key: Buffer): (vv: VersionVector) => string {
  const { db } = call.session;
  const kept = ownedCopy(key);
  return (vv) => call.ports.keyspace.contexts.seal(db, kept, vv);
}

const dynPut: Handler = (call, args) => {
  const options = new Options(args, 4);
  let { w } = call.session;
  let expiry: ExpiryOption | undefined;
  while (!options.done) {
    if (options.take('w')) w = replicaCount(call, 'W', options.value());
    else if (expiry === undefined) expiry = options.expiry() ?? options.refuse();
    else options.refuse();
  }
  const nowMs = wallMsOf(call);
  const expireAtMs = expiry === undefined ? 0 : expiryInstant(expiry, nowMs, 'dyn.put');
  return putWithContext(call, args, { value: argument(args, 3), expireAtMs, ...withW(w) });
};

const dynDel: Handler = (call, args) => {
  const options = new Options(args, 3);
  let { w } = call.session;
  while (!options.done) {
    if (options.take('w')) w = replicaCount(call, 'W', options.value());
    else options.refuse();
  }
  return putWithContext(call, args, { value: undefined, expireAtMs: 0, ...withW(w) });
};

function withW(w: number | undefined): { readonly w?: number } {
  return w === undefined ? {} : { w };
}

/** Writes using the request's `key context` arguments, and replies with the key's new context. */
function putWithContext(
  call: Call,
  args: readonly Buffer[],
  request: Omit<PutRequest, 'context'>,
): MaybePromise<Reply> {
  const { db } = call.session;
  const key = argument(args, 1);
  const context = call.ports.keyspace.contexts.openFor(db, key, argument(args, 2));
  return andThen(put(call, { db, key }, { ...request, context }), sealerOf(call, key));
}

const dynQuorum: Handler = (call, args) => {
  const { session, coordinator } = call;
  const options = new Options(args, 1);
  let { r, w } = session;
  while (!options.done) {
    if (options.take('r')) r = replicaCount(call, 'R', options.value());
    else if (options.take('w')) w = replicaCount(call, 'W', options.value());
    else options.refuse();
  }
  session.r = r;
  session.w = w;
  const usual = coordinator.quorum(session.db);
  return new MapReply([
    ['r', r ?? usual.r],
    ['w', w ?? usual.w],
    ['n', usual.n],
  ]);
};

const dynExplain: Handler = (call, args) => {
  if (namesElement(args)) return andThen(explainElement(call, args), explained);
  if (args.length > 2) throw new RedisError(syntaxError);
  return andThen(call.coordinator.explain(call.session.db, argument(args, 1)), explained);
};

function explained({ slot, partition, layout, owners, hints }: KeyExplanation): Reply {
  return new MapReply([
    ['slot', slot],
    ['partition', partition],
    ['layout', layout],
    [
      'owners',
      owners.map(
        ({ node, state, version, siblings }) =>
          new MapReply([
            ['node', node],
            ['state', state],
            ['version', version ?? null],
            ['siblings', siblings],
          ]),
      ),
    ],
    ['hints', hints.map(({ holder, target, kind }) => [holder, target, kind])],
  ]);
}

/** Lists the syntax and summary of every DYN command and subcommand in the command table. */
const dynHelp: Handler = (call) => {
  const lines = ['DYN.<command> [<arg> [value] [opt] ...]. Commands are:'];
  for (const { row } of call.commands.entries) {
    if (row.group !== 'dynamo') continue;
    const parts = row.subcommands ?? [row];
    for (const part of parts) {
      const name = part === row ? row.name : `${row.name} ${part.name}`;
      lines.push(`${name.toUpperCase()} ${part.syntax}`.trimEnd(), `    ${part.summary}.`);
    }
  }
  return lines.map((line) => new SimpleString(line));
};

const ours = { group: 'dynamo', since: '0.1.0' } as const;
const onKey = { ...ours, keys: firstArgument, overlaps: true } as const;

export const dynCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'dyn.get',
    arity: -2,
    flags: ['readonly', 'fast'],
    summary:
      'Return the context and live siblings of a key, newest first, or the siblings of one ' +
      'collection element',
    syntax: 'key [FIELD name | [R n] [LOCAL]]',
    path: pathOfGet,
    handler: dynGet,
  },
  {
    ...onKey,
    name: 'dyn.put',
    arity: -4,
    flags: ['write', 'denyoom', 'fast'],
    summary: 'Write a value that supersedes the siblings covered by the context',
    syntax:
      'key context value [W n] [EX seconds | PX milliseconds | EXAT unix-time-seconds | ' +
      'PXAT unix-time-milliseconds]',
    path: 'context',
    handler: dynPut,
  },
  {
    ...onKey,
    name: 'dyn.del',
    arity: -3,
    flags: ['write', 'fast'],
    summary: 'Delete only the siblings covered by the context',
    syntax: 'key context [W n]',
    path: 'context',
    handler: dynDel,
  },
  {
    ...onKey,
    name: 'dyn.version',
    arity: 2,
    flags: ['readonly', 'fast'],
    summary: 'Return a version token that changes whenever the key or one of its elements changes',
    syntax: 'key',
    path: 'unit',
    handler: version,
  },
  contextCommand,
  {
    ...ours,
    name: 'dyn.quorum',
    arity: -1,
    flags: ['noscript', 'fast'],
    summary: 'Get or set the read and write quorums of this connection',
    syntax: '[R n] [W n]',
    handler: dynQuorum,
  },
  ringCommand,
  {
    ...onKey,
    name: 'dyn.explain',
    arity: -2,
    flags: ['readonly'],
    summary: 'Show the placement, replica versions and pending hints of a key or element',
    syntax: 'key [FIELD name]',
    handler: dynExplain,
  },
  {
    ...ours,
    name: 'dyn.help',
    arity: 1,
    flags: ['loading', 'stale'],
    summary: 'Show the DYN commands',
    syntax: '',
    handler: dynHelp,
  },
];

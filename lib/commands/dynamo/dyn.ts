/**
 * The DYN commands, which expose Dynamo features that Redis lacks: reading a key's siblings and
 * causal context, writing with a context to resolve conflicts, per-connection quorums, and key
 * placement.
 */

import { ownedCopy, pooledCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { liveSiblings } from '../../model/causal/visibility.ts';
import { MapReply, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type {
  KeyExplanation,
  PutRequest,
  ReadOptions,
} from '../../replication/operations/coordinator.ts';
import { collectionHasNoSiblingsMessage } from '../../replication/operations/update-core.ts';
import { type Command, type CommandContext, type Handler, wallMsOf } from '../core/command.ts';
import { isCollection } from '../keyspace/access.ts';
import { isSegmented, readSegmented } from '../keyspace/segmented.ts';
import { putVersioned } from '../keyspace/tracked.ts';
import type { AccessPath } from '../metadata/command-metadata.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import {
  argument,
  type ExpiryOption,
  isKeyword,
  OptionReader,
  parseExpiry,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { version } from '../transactions/key-versions.ts';
import { contextCommand } from './dyn-context.ts';
import { explainElement, getElement, hasFieldOption } from './dyn-element.ts';
import { dynPolicy } from './dyn-policy.ts';
import { regionCommand } from './dyn-region.ts';
import { ringCommand } from './dyn-ring.ts';

/** Parses the value of an `R n` or `W n` option, which must be between 1 and N. */
function parseQuorumSize(call: CommandContext, letter: 'R' | 'W', text: Buffer): number {
  const { n } = call.coordinator.quorum(call.session.db);
  return parseIntegerInRange(text, 1, n, `ERR ${letter} must be between 1 and ${n}`);
}

const dynGet: Handler = (call, args) => {
  if (hasFieldOption(args)) return getElement(call, args);
  const { session, coordinator } = call;
  const key = argument(args, 1);
  const seal = contextEncoderFor(call, key);
  const options = new OptionReader(args, 2);
  let { r } = session;
  let local = false;
  while (!options.done) {
    if (options.take('r')) r = parseQuorumSize(call, 'R', options.value());
    else if (options.take('local')) local = true;
    else options.reject();
  }
  const readOptions: ReadOptions = {
    local,
    r,
    strict: call.policy.strict,
    sloppy: call.policy.sloppy === 'read',
  };
  const ownedKey = pooledCopy(key);
  return andThen(coordinator.readRecord(session.db, key, readOptions), (record) =>
    record === undefined ? null : siblingsReply(call, ownedKey, record, seal),
  );
};

function pathOfGet(args: readonly Buffer[]): AccessPath {
  if (hasFieldOption(args)) return 'change';
  return args.some((word, at) => at > 1 && isKeyword(word, 'local')) ? 'local' : 'read';
}

function siblingsReply(
  call: CommandContext,
  key: Buffer,
  record: Record,
  seal: (vv: VersionVector) => string,
): MaybePromise<Reply> {
  const live = liveSiblings(record, wallMsOf(call));
  const values = live.filter((sibling) => !isCollection(sibling)).map(({ bytes }) => bytes);
  if (!isCollection(live[0])) return [seal(record.vv), values];
  if (!isSegmented(live[0])) throw new RedisError(collectionHasNoSiblingsMessage);
  return andThen(readSegmented(call, call.session.db, key), ({ before, vv }) => {
    if (isCollection(before)) throw new RedisError(collectionHasNoSiblingsMessage);
    return [seal(vv), before === undefined ? values : [before.bytes, ...values]];
  });
}

/**
 * Returns a function that encodes a version vector as a context for this key. The key is copied, so
 * the function can outlive the request buffer.
 */
function contextEncoderFor(call: CommandContext, key: Buffer): (vv: VersionVector) => string {
  const { db } = call.session;
  const ownedKey = ownedCopy(key);
  return (vv) => call.deps.keyspace.contexts.seal(db, ownedKey, vv);
}

const dynPut: Handler = (call, args) => {
  const options = new OptionReader(args, 4);
  let { w } = call.session;
  let expiry: ExpiryOption | undefined;
  while (!options.done) {
    if (options.take('w')) w = parseQuorumSize(call, 'W', options.value());
    else if (expiry === undefined) expiry = options.expiry() ?? options.reject();
    else options.reject();
  }
  const nowMs = wallMsOf(call);
  const expireAtMs = expiry === undefined ? 0 : parseExpiry(expiry, nowMs, 'dyn.put');
  return putWithContext(call, args, { value: argument(args, 3), expireAtMs, ...withW(w) });
};

const dynDel: Handler = (call, args) => {
  const options = new OptionReader(args, 3);
  let { w } = call.session;
  while (!options.done) {
    if (options.take('w')) w = parseQuorumSize(call, 'W', options.value());
    else options.reject();
  }
  return putWithContext(call, args, { value: undefined, expireAtMs: 0, ...withW(w) });
};

function withW(w: number | undefined): { readonly w?: number } {
  return w === undefined ? {} : { w };
}

/** Writes using the request's `key context` arguments, and replies with the key's new context. */
function putWithContext(
  call: CommandContext,
  args: readonly Buffer[],
  request: Omit<PutRequest, 'context'>,
): MaybePromise<Reply> {
  const { db } = call.session;
  const key = argument(args, 1);
  const context = call.deps.keyspace.contexts.openFor(db, key, argument(args, 2));
  return andThen(
    putVersioned(call, { db, key }, { ...request, context }),
    contextEncoderFor(call, key),
  );
}

const dynQuorum: Handler = (call, args) => {
  const { session, coordinator } = call;
  const options = new OptionReader(args, 1);
  let { r, w } = session;
  while (!options.done) {
    if (options.take('r')) r = parseQuorumSize(call, 'R', options.value());
    else if (options.take('w')) w = parseQuorumSize(call, 'W', options.value());
    else options.reject();
  }
  session.r = r;
  session.w = w;
  const defaults = coordinator.quorum(session.db);
  return new MapReply([
    ['r', r ?? defaults.r],
    ['w', w ?? defaults.w],
    ['n', defaults.n],
  ]);
};

const dynExplain: Handler = (call, args) => {
  if (hasFieldOption(args)) return andThen(explainElement(call, args), explanationReply);
  if (args.length > 2) throw new RedisError(syntaxError);
  return andThen(call.coordinator.explain(call.session.db, argument(args, 1)), explanationReply);
};

function explanationReply({ slot, partition, layout, owners, hints }: KeyExplanation): Reply {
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

const common = { group: 'dynamo', since: '0.1.0' } as const;
const onKey = { ...common, keys: firstArgumentKey, overlaps: true } as const;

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
    path: 'transaction',
    handler: version,
  },
  contextCommand,
  {
    ...common,
    name: 'dyn.quorum',
    arity: -1,
    flags: ['noscript', 'stale', 'fast'],
    summary: 'Get or set the read and write quorums of this connection',
    syntax: '[R n] [W n]',
    handler: dynQuorum,
  },
  {
    ...common,
    name: 'dyn.policy',
    arity: -1,
    flags: ['noscript', 'stale', 'fast', 'no_multi'],
    summary: 'Get or set what this connection may do while owners are unreachable',
    syntax:
      '[QUORUM-STRICT <YES | NO | DEFAULT>] [SLOPPY-INCREMENTS <YES | NO | DEFAULT>] [SLOPPY-READS <YES | NO | DEFAULT>]',
    handler: dynPolicy,
  },
  ringCommand,
  regionCommand,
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
    ...common,
    name: 'dyn.help',
    arity: 1,
    flags: ['loading', 'stale'],
    summary: 'Show the DYN commands',
    syntax: '',
    handler: dynHelp,
  },
];

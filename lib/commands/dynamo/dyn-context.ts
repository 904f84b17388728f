/**
 * DYN.CONTEXT: operations on causal contexts. A context is a version vector that is opaque to
 * clients, so these subcommands fetch, merge, compare and describe contexts without reading or
 * writing a value.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { OpenedContext } from '../../model/causal/context.ts';
import {
  compareVersions,
  describeVersions,
  emptyVersionVector,
  joinVectors,
} from '../../model/causal/version-vector.ts';
import { ok } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { secondArgumentKey } from '../metadata/command-metadata.ts';
import { argument, OptionReader } from '../protocol/arguments.ts';
import { TrackedContexts } from '../session/tracked-contexts.ts';

const keyMismatch = 'BADCONTEXT the contexts belong to different keys';

const get: Handler = (call, args) => {
  const { session, coordinator, deps } = call;
  const { db, r } = session;
  const key = ownedCopy(argument(args, 2));
  return andThen(coordinator.readRecord(db, key, { r, strict: call.policy.strict }), (record) =>
    deps.keyspace.contexts.seal(db, key, record?.vv ?? emptyVersionVector),
  );
};

/** Decodes the contexts and drops empty ones. Throws unless they all belong to the same key. */
function openAll(call: CommandContext, texts: readonly Buffer[]): readonly OpenedContext[] {
  const opened = texts
    .map((text) => call.deps.keyspace.contexts.open(text))
    .filter((context) => context !== undefined);
  const [first] = opened;
  if (opened.every(({ keyHash }) => first?.keyHash.equals(keyHash))) return opened;
  throw new RedisError(keyMismatch);
}

const merge: Handler = (call, args) => {
  const opened = openAll(call, args.slice(2));
  const [first] = opened;
  if (first === undefined) return '';
  const merged = opened.reduce((vv, context) => joinVectors(vv, context.vv), emptyVersionVector);
  return call.deps.keyspace.contexts.sealWithKeyHash(first.keyHash, merged);
};

const compare: Handler = (call, args) => {
  const texts = args.slice(2);
  openAll(call, texts);
  const [a, b] = texts.map(
    (text) => call.deps.keyspace.contexts.open(text)?.vv ?? emptyVersionVector,
  );
  return compareVersions(a ?? emptyVersionVector, b ?? emptyVersionVector);
};

const describe: Handler = (call, args) => {
  const opened = call.deps.keyspace.contexts.open(argument(args, 2));
  return describeVersions(opened?.vv ?? emptyVersionVector);
};

const track: Handler = ({ session }, args) => {
  const options = new OptionReader(args, 2);
  if (options.take('on')) session.contexts ??= new TrackedContexts();
  else if (options.take('off')) session.contexts = undefined;
  else options.reject();
  return ok;
};

const common = { group: 'dynamo', since: '0.1.0', flags: ['fast'], overlaps: true } as const;

export const contextCommand: Command = {
  name: 'dyn.context',
  arity: -2,
  flags: [],
  group: 'dynamo',
  since: '0.1.0',
  summary: 'A container for causal context commands',
  syntax: '',
  subcommands: [
    {
      ...common,
      name: 'get',
      arity: 3,
      flags: ['readonly', 'fast'],
      keys: secondArgumentKey,
      summary: 'Return the current causal context of a key',
      syntax: 'key',
      handler: get,
    },
    {
      ...common,
      name: 'merge',
      arity: -4,
      summary: 'Merge several contexts of the same key into one that covers them all',
      syntax: 'context context [context ...]',
      handler: merge,
    },
    {
      ...common,
      name: 'compare',
      arity: 4,
      summary: 'Compare two contexts: equal, before, after or concurrent',
      syntax: 'context context',
      handler: compare,
    },
    {
      ...common,
      name: 'describe',
      arity: 3,
      summary: 'List the actors in a context and the time of the latest write by each',
      syntax: 'context',
      handler: describe,
    },
    {
      name: 'track',
      arity: 3,
      flags: ['noscript', 'stale', 'fast'],
      group: 'dynamo',
      since: '0.1.0',
      summary: 'Track contexts on this connection and apply them to its writes automatically',
      syntax: 'ON | OFF',
      handler: track,
    },
    helpSubcommand('dynamo', '0.1.0'),
  ],
};

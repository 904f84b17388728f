/** XDELEX and XACKDEL, which delete entries under a reference policy (references.ts). */
import type { Command } from '../core/command.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';
import { findConsumerGroup } from './consumer-group.ts';
import { EntryReferences, type ReferencePolicy, takeReferencePolicy } from './references.ts';
import type { Stream } from './stream.ts';
import {
  nameArgument,
  rawArguments,
  type StreamContext,
  streamWriteHandler,
} from './stream-handlers.ts';
import { parseStreamId, type StreamId } from './stream-id.ts';

const results = { missing: -1, deleted: 1, referenced: 2 } as const;

interface Deletion {
  readonly policy: ReferencePolicy;
  /** Redis validates the IDs only if the stream exists. */
  readonly ids: readonly Buffer[];
}

function parseDeletion(args: readonly Buffer[], from: number): Deletion {
  const options = new OptionReader(args, from);
  let policy: ReferencePolicy | undefined;
  let ids: Buffer[] | undefined;
  while (!options.done) {
    if (!options.take('ids', 1)) {
      policy = (policy === undefined && takeReferencePolicy(options)) || options.reject();
      continue;
    }
    const text = 'ERR Number of IDs must be a positive integer';
    const count = parseIntegerInRange(options.value(), 1, Number.MAX_SAFE_INTEGER, text);
    if (options.remaining < count)
      options.reject('ERR The `numids` parameter must match the number of arguments');
    ids = Array.from({ length: count }, () => options.value());
  }
  return { policy: policy ?? 'keepref', ids: ids ?? options.reject('ERR IDS option is required') };
}

/** `acknowledge` is given for XACKDEL, and returns false if the entry was not pending. */
function deleteEntries(
  stream: Stream,
  { policy, ids }: Deletion,
  { notify }: StreamContext,
  acknowledge?: (id: StreamId) => boolean,
): readonly number[] {
  const parsed = ids.map((id) => parseStreamId(id));
  const references = policy === 'keepref' ? undefined : new EntryReferences(stream);
  const deleted = new Set<StreamId>();
  const replies = parsed.map((id) => {
    if (acknowledge?.(id) === false) return results.missing;
    if (policy === 'acked' && references?.has(id)) return results.referenced;
    if (policy === 'delref') references?.release(id);
    if (deleted.has(id) || !stream.has(id)) return acknowledge ? results.deleted : results.missing;
    deleted.add(id);
    return results.deleted;
  });
  stream.remove([...deleted], true);
  if (deleted.size > 0) notify('xdel');
  return replies;
}

const xdelex = streamWriteHandler(rawArguments, (stream, args, context) => {
  const deletion = parseDeletion(args, 2);
  if (!stream.exists) return deletion.ids.map(() => results.missing);
  return deleteEntries(stream, deletion, context);
});

const xackdel = streamWriteHandler(rawArguments, (stream, args, context) => {
  const deletion = parseDeletion(args, 3);
  const group = findConsumerGroup(stream, nameArgument(args, 2));
  if (group === undefined) return deletion.ids.map(() => results.missing);
  return deleteEntries(stream, deletion, context, (id) => group.acknowledge(id));
});

const row = {
  group: 'stream',
  flags: ['write', 'fast'],
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
  since: '8.2.0',
} as const;
const options = '[KEEPREF | DELREF | ACKED] IDS numids id [id ...]';

export const streamDeletionCommands: readonly Command[] = [
  {
    ...row,
    name: 'xdelex',
    arity: -5,
    summary: 'Delete entries of a stream, with a policy for the consumer groups that refer to them',
    syntax: `key ${options}`,
    handler: xdelex,
  },
  {
    ...row,
    name: 'xackdel',
    arity: -6,
    summary: 'Acknowledge pending entries and delete them from the stream',
    syntax: `key group ${options}`,
    handler: xackdel,
  },
];

/**
 * The `key FIELD name` form of DYN.GET and DYN.EXPLAIN, which inspects one element of a collection.
 * No context is returned, because a write to an element always supersedes all its siblings.
 */

import { fromMapKey, mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { fieldValueOf } from '../../model/collections/hash-fields.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import type { KeyExplanation } from '../../replication/operations/coordinator.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { atomicOnFirstKey, elementsToRead } from '../collections/elements.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { collectionKindOf } from '../keyspace/access.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { listItemAt } from '../list/list-reads.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';
import { scoreReply } from '../sorted-set/replies.ts';
import { decodeStreamEntry, entryElementName } from '../stream/stream-format.ts';
import { parseStreamId } from '../stream/stream-id.ts';

/** How clients identify an element of one collection type, and how its value is returned. */
interface ElementFormat {
  /**
   * Converts the FIELD argument to the stored element name, or undefined if there is no such
   * element. `elements` is passed if the collection is loaded.
   */
  readonly nameOf: (word: Buffer, elements?: KeyElements) => string | undefined;
  readonly toReply: (value: string, name: string) => Reply;
}

type CollectionKind = Exclude<ElementKind, 'string'>;

const formats: { readonly [kind in CollectionKind]: ElementFormat } = {
  hash: { nameOf: mapKey, toReply: (value) => new Bulk(fieldValueOf(value)) },
  set: { nameOf: mapKey, toReply: (_, name) => new Bulk(name) },
  sortedSet: { nameOf: mapKey, toReply: scoreReply },
  list: { nameOf: nameOfItem, toReply: (value) => new Bulk(value) },
  stream: { nameOf: (id) => entryElementName(parseStreamId(id)), toReply: decodeStreamEntry },
};

function nameOfItem(index: Buffer, items?: KeyElements): string | undefined {
  if (items !== undefined) return listItemAt(items, index)?.name;
  throw new RedisError(
    'ERR list elements have no names; omit FIELD, since they are stored on the same ' +
      'nodes as the key',
  );
}

/** Whether the arguments of DYN.GET or DYN.EXPLAIN are `key FIELD name`. */
export function hasFieldOption(args: readonly Buffer[]): boolean {
  return args.length === 4 && isKeyword(args[2], 'field');
}

function kindOf(current: VisibleValue | undefined): CollectionKind {
  if (current === undefined) throw new RedisError('ERR no such key');
  const kind = collectionKindOf(current);
  if (kind !== undefined && kind !== 'string') return kind;
  throw new RedisError('WRONGTYPE the key holds a string, which has no elements; omit FIELD');
}

export const getElement: Handler = atomicOnFirstKey((call, args) => {
  const key = argument(args, 1);
  return andThen(call.coordinator.read(call.session.db, key), (current) => {
    const kind = kindOf(current);
    const elements = elementsToRead(call, key, kind);
    const { nameOf, toReply } = formats[kind];
    const name = nameOf(argument(args, 3), elements);
    if (name === undefined) return [null, []];
    if (elements.kind === 'hash' && !new HashView(call, elements).has(name)) return [null, []];
    return [null, elements.siblings(name).map((value) => toReply(value, name))];
  });
});

/** Reads the key's type with R = 1, so that the command works while other owners are down. */
export function explainElement(
  { coordinator, session: { db } }: CommandContext,
  args: readonly Buffer[],
): MaybePromise<KeyExplanation> {
  const [key, word] = [ownedCopy(argument(args, 1)), ownedCopy(argument(args, 3))];
  return andThen(coordinator.read(db, key, { r: 1 }), (current) => {
    const kind = kindOf(current);
    const name = fromMapKey(formats[kind].nameOf(word) ?? '');
    return coordinator.explain(db, key, { kind, name });
  });
}

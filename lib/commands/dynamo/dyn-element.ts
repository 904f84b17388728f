/**
 * The `key FIELD name` form of DYN.GET and DYN.EXPLAIN, which inspects one element of a collection.
 * No context is returned, because a write to an element always supersedes all its siblings.
 */
import { fromMapKey, mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import type { KeyExplanation } from '../../replication/coordinator/common/coordinator.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { elementsToRead, onFirstKey } from '../collections/elements.ts';
import type { Call, Handler } from '../core/command.ts';
import { elementsIn } from '../keyspace/access.ts';
import { itemAt } from '../list/reading.ts';
import { argument, isWord } from '../protocol/arguments.ts';
import { scoreReply } from '../sorted-set/replies.ts';
import { entryName, readEntry } from '../stream/stream-elements.ts';
import { readId } from '../stream/stream-id.ts';

/** How clients identify an element of one collection type, and how its value is returned. */
interface Form {
  /**
   * Converts the FIELD argument to the stored element name, or undefined if there is no such
   * element. `elements` is passed if the collection is loaded.
   */
  readonly nameOf: (word: Buffer, elements?: KeyElements) => string | undefined;
  readonly show: (value: string, name: string) => Reply;
}

const forms: { readonly [kind in ElementKind]: Form } = {
  hash: { nameOf: mapKey, show: (value) => new Bulk(value) },
  set: { nameOf: mapKey, show: (_, name) => new Bulk(name) },
  sortedSet: { nameOf: mapKey, show: scoreReply },
  list: { nameOf: nameOfItem, show: (value) => new Bulk(value) },
  stream: { nameOf: (id) => entryName(readId(id)), show: readEntry },
};

function nameOfItem(index: Buffer, items?: KeyElements): string | undefined {
  if (items !== undefined) return itemAt(items, index)?.name;
  throw new RedisError(
    'ERR list elements have no names; omit FIELD, since they are stored on the same ' +
      'nodes as the key',
  );
}

/** Whether the arguments of DYN.GET or DYN.EXPLAIN are `key FIELD name`. */
export function namesElement(args: readonly Buffer[]): boolean {
  return args.length === 4 && isWord(args[2], 'field');
}

function kindOf(shown: VisibleValue | undefined): ElementKind {
  if (shown === undefined) throw new RedisError('ERR no such key');
  const kind = elementsIn(shown);
  if (kind !== undefined) return kind;
  throw new RedisError('WRONGTYPE the key holds a string, which has no elements; omit FIELD');
}

/**
 * Requires all members to support FIELD, because any of them may run the request or look up the
 * element.
 */
function onceAllCan<T>(run: (call: Call, args: readonly Buffer[]) => T): typeof run {
  return (call, args) => {
    const command = argument(args, 0).toString().toUpperCase();
    call.ports.cluster.members.requireAll('fields', `${command} with FIELD`);
    return run(call, args);
  };
}

export const getElement: Handler = onceAllCan(
  onFirstKey((call, args) => {
    const key = argument(args, 1);
    return andThen(call.coordinator.read(call.session.db, key), (shown) => {
      const elements = elementsToRead(call, key, kindOf(shown));
      const { nameOf, show } = forms[elements.kind];
      const name = nameOf(argument(args, 3), elements);
      if (name === undefined) return [null, []];
      return [null, elements.siblings(name).map((value) => show(value, name))];
    });
  }),
);

/** Reads the key's type with R = 1, so that the command works while other owners are down. */
export const explainElement: (call: Call, args: readonly Buffer[]) => MaybePromise<KeyExplanation> =
  onceAllCan(({ coordinator, session: { db } }, args) => {
    const [key, word] = [ownedCopy(argument(args, 1)), ownedCopy(argument(args, 3))];
    return andThen(coordinator.read(db, key, { r: 1 }), (shown) => {
      const kind = kindOf(shown);
      const name = fromMapKey(forms[kind].nameOf(word) ?? '');
      return coordinator.explain(db, key, { kind, name });
    });
  });

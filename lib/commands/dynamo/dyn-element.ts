/**
 * DYN.GET and DYN.EXPLAIN of one element of a collection: `key FIELD name`. It has no context that
 * a client could put back, because every write to an element replaces all that it has.
 */
import { fromMapKey, mapKey, own } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { after, type Later } from '../../base/later.ts';
import type { Visible } from '../../model/strings/update.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import type { Explanation } from '../../replication/coordinator/common/coordinator.ts';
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

/** How clients name the elements of a kind, and how one of the values is shown. */
interface Form {
  /** The name under which it is stored; undefined: there is none. `elements`: if at hand. */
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
  throw new RedisError('ERR the items of a list have no names: leave FIELD out, they lie together');
}

/** Whether the arguments of DYN.GET or DYN.EXPLAIN are `key FIELD name`. */
export function namesElement(args: readonly Buffer[]): boolean {
  return args.length === 4 && isWord(args[2], 'field');
}

function kindOf(shown: Visible | undefined): ElementKind {
  if (shown === undefined) throw new RedisError('ERR no such key');
  const kind = elementsIn(shown);
  if (kind !== undefined) return kind;
  throw new RedisError('WRONGTYPE the key holds a string, which has no elements: leave FIELD out');
}

/** Other members run the request, or look for the element, so all have to know of it. */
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
    return after(call.coordinator.read(call.session.db, key), (shown) => {
      const elements = elementsToRead(call, key, kindOf(shown));
      const { nameOf, show } = forms[elements.kind];
      const name = nameOf(argument(args, 3), elements);
      if (name === undefined) return [null, []];
      return [null, elements.siblings(name).map((value) => show(value, name))];
    });
  }),
);

/** One owner is enough to tell the kind, so that it answers while others are away. */
export const explainElement: (call: Call, args: readonly Buffer[]) => Later<Explanation> =
  onceAllCan(({ coordinator, session: { db } }, args) => {
    const [key, word] = [own(argument(args, 1)), own(argument(args, 3))];
    return after(coordinator.read(db, key, { r: 1 }), (shown) => {
      const kind = kindOf(shown);
      const name = fromMapKey(forms[kind].nameOf(word) ?? '');
      return coordinator.explain(db, key, { kind, name });
    });
  });

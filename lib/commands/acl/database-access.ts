/** The databases that a request accesses, for users restricted by Valkey's `db=` rule. */
import { parseInteger } from '../../base/units.ts';
import type { DatabaseAccessRequest } from '../../redis/acl/access-check.ts';
import type { CommandEntry } from '../core/command.ts';
import { isKeyword } from '../protocol/arguments.ts';
import type { QueuedRequest, Session } from '../session/session.ts';
import { aclCategoriesOf } from './categories.ts';

const onAllDatabases = new Set(['flushall', 'swapdb', 'dyn.load']);
/** Commands that use the selected database although their ACL categories do not imply it. */
const onSelectedDatabase = new Set(['watch', 'cluster|countkeysinslot', 'cluster|getkeysinslot']);
const dataCategories = new Set(['keyspace', 'read', 'write']);

export function databasesOf(
  entry: CommandEntry,
  args: readonly Buffer[],
  selected: number,
): readonly DatabaseAccessRequest[] {
  const { fullName } = entry;
  if (onAllDatabases.has(fullName)) return [{ db: 'all', label: fullName }];
  const named = namedDatabases({ entry, args }).map((db) => ({ db, label: String(db) }));
  const usesSelected =
    entry.isScript ||
    onSelectedDatabase.has(fullName) ||
    aclCategoriesOf(entry).some((category) => dataCategories.has(category));
  return usesSelected ? [...named, { db: selected, label: fullName }] : named;
}

/** Omits arguments that are not numbers, because the command itself rejects them. */
function namedDatabases({ entry: { fullName }, args }: QueuedRequest): readonly number[] {
  const isIndex = (at: number): boolean =>
    (fullName === 'select' && at === 1) ||
    (fullName === 'move' && at === 2) ||
    (fullName === 'copy' && at > 3 && isKeyword(args[at - 1], 'db'));
  return args.filter((_, at) => isIndex(at)).flatMap((index) => parseInteger(`${index}`) ?? []);
}

/** How far each MULTI queue has been searched for SELECT, to keep queueing linear. */
const searched = new WeakMap<readonly QueuedRequest[], { count: number; db: number }>();

/**
 * The database in which the next command will run. Inside MULTI this assumes that every queued
 * SELECT succeeds; EXEC checks the permissions again without that assumption.
 */
export function nextDatabase({ db, queue }: Pick<Session, 'db' | 'queue'>): number {
  if (queue === undefined) return db;
  const known = searched.get(queue) ?? { count: 0, db };
  const select = queue.slice(known.count).findLast(({ entry }) => entry.fullName === 'select');
  const next = (select && namedDatabases(select)[0]) ?? known.db;
  searched.set(queue, { count: queue.length, db: next });
  return next;
}

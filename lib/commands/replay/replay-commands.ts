import { RedisError, syntaxError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { encodeScore } from '../../model/collections/scores.ts';
import { slotOf } from '../../model/ring/slots.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import { maxScanPageKeys } from '../../replication/operations/coordinator.ts';
import { atomicOnKeys, elementsToCopy, replaceElements } from '../collections/elements.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { lookUpString } from '../keyspace/access.ts';
import { keysAfterNumkeys } from '../metadata/command-metadata.ts';
import {
  argument,
  parseClampedInteger,
  parseInt64Argument,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { type Args, buildRequest, type ReplayTable, toKeyword } from './replay-table.ts';

export function addNewerCommands(table: ReplayTable): void {
  const set = table.handlerOf('set');
  table.rewrite('set', (args) => {
    const at = args.findIndex((word, index) => index > 2 && /^ifd?(eq|ne)$/.test(toKeyword(word)));
    return at < 0 ? args : args.toSpliced(at, 2);
  });
  table.wrap('msetex', () => async (call, args) => {
    for (const request of splitMsetex(args)) await set(call, request);
    return ok;
  });
  // Valkey has conditions on the key as well.
  table.rewrite('hsetex', (args) => {
    const end = args.findIndex((word, at) => at > 1 && toKeyword(word) === 'fields');
    return args.filter((word, at) => at < 2 || at > end || !/^[nx]x$/.test(toKeyword(word)));
  });
  for (const name of ['zunionstore', 'zinterstore']) {
    table.wrap(name, (original) => (call, args) => {
      const options = args.slice(3 + keysAfterNumkeys(args, 2).length);
      return (options.map(toKeyword).includes('count') ? storeCounts : original)(call, args);
    });
  }
  table.wrap('pfcount', (original) => cachingCount(original, table.handlerOf('setrange')));
  // Newer servers truncate the index to 32 bits, and so accept some that are out of range.
  table.rewrite('lset', (args) =>
    args.toSpliced(2, 1, ...buildRequest(BigInt.asIntN(32, parseInt64Argument(argument(args, 2))))),
  );
  // TRIMSLOTS RANGES count first last [first last ...]
  table.add('trimslots', -5, (call, args) => deleteSlots(call, args.slice(3)));
}

/** Converts MSETEX to a SET for each key. */
export function splitMsetex(args: Args): readonly Args[] {
  const length = parseIntegerInRange(argument(args, 1), 1, (args.length - 2) / 2, syntaxError);
  const expiry = args.slice(2 + 2 * length).filter((word) => !/^[nx]x$/.test(toKeyword(word)));
  return Array.from({ length }, (_, at) =>
    buildRequest('set', ...args.slice(2 + 2 * at, 4 + 2 * at), ...expiry),
  );
}

/** Redis logs PFCOUNT because it caches the result in bytes 8 to 15 of the value. */
function cachingCount(pfcount: Handler, setrange: Handler): Handler {
  return atomicOnKeys(
    (args) => args.slice(1),
    (call, args) =>
      andThen(pfcount(call, args), (count) => {
        const key = argument(args, 1);
        const isCount = typeof count === 'number' || typeof count === 'bigint';
        if (args.length > 2 || !isCount) return count;
        const cache = Buffer.alloc(8);
        cache.writeBigUInt64LE(BigInt.asUintN(64, BigInt(count)));
        return andThen(lookUpString(call, key), (value) =>
          value === undefined
            ? count
            : andThen(setrange(call, buildRequest('setrange', key, 8, cache)), () => count),
        );
      }),
  );
}

/** AGGREGATE COUNT: a member's score is the sum of the weights of the sets that contain it. */
const storeCounts = atomicOnKeys(
  (args) => [argument(args, 1), ...keysAfterNumkeys(args, 2)],
  (call, args) => {
    const name = toKeyword(args[0]);
    const keys = keysAfterNumkeys(args, 2);
    const options = args.slice(3 + keys.length).map(toKeyword);
    const weightsAt = options.lastIndexOf('weights') + 1;
    const totals = new Map<string, { member: string; score: number; sets: number }>();
    for (const [at, key] of keys.entries()) {
      const weight =
        weightsAt === 0 ? 1 : Number(options[weightsAt + at]?.replace(/inf.*/, 'Infinity'));
      if (Number.isNaN(weight)) throw new RedisError(syntaxError);
      for (const [member] of elementsToCopy(call, key)) {
        const { score = 0, sets = 0 } = totals.get(toHashableString(member)) ?? {};
        totals.set(toHashableString(member), {
          member,
          score: score + weight || 0,
          sets: sets + 1,
        });
      }
    }
    const members = [...totals.values()]
      .filter(({ sets }) => name === 'zunionstore' || sets === keys.length)
      .map(({ member, score }) => [member, encodeScore(score)] as const);
    return replaceElements(call, argument(args, 1), 'sortedSet', members, { letter: 'z', name });
  },
);

/**
 * Deletes the keys of slots that were migrated to another cluster node. `bounds` holds pairs of
 * first and last slot, inclusive.
 */
async function deleteSlots({ coordinator, deps }: CommandContext, bounds: Args): Promise<Reply> {
  const limits = bounds.map((bound) => parseClampedInteger(bound));
  const isDeleted = (slot: number): boolean =>
    limits.some((first, at) => at % 2 === 0 && slot >= first && slot <= (limits[at + 1] ?? -1));
  for (let db = 0; db < deps.settings.number('databases'); db += 1) {
    if ((await coordinator.counts(db, 'whole ring')).keys === 0) continue;
    let cursor = 0n;
    do {
      const page = await coordinator.scan(db, cursor, maxScanPageKeys, { scope: 'whole ring' });
      const keys = page.keys.filter((key) => isDeleted(slotOf(key)));
      await Promise.all(keys.map((key) => coordinator.update(db, key, { kind: 'delete' })));
      cursor = page.cursor;
    } while (cursor !== 0n);
  }
  return ok;
}

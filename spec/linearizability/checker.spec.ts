/**
 * Tests the linearizability checker with valid histories and with histories that contain a known
 * violation.
 */
import { expect } from 'chai';
import { checkLinearizability, formatFinding } from './checker.ts';
import type { Operation, Reply } from './history.ts';

const clocks = { epochMs: 1_700_000_000_000, errorMs: 2, wallErrorMs: 2 };

type Row = readonly [
  client: number,
  calledMs: number,
  returnedMs: number | undefined,
  command: string,
  reply?: Reply,
];

/**
 * Builds a history from rows. A transaction is written as `exec k: get k; set k 1`, with the
 * watched keys before the colon.
 */
function historyOf(rows: readonly Row[]): readonly Operation[] {
  return rows.map(([client, calledMs, returnedMs, command, reply], id): Operation => {
    const transaction = /^exec (.*?): (.*)$/.exec(command);
    const words = (text: string): string[] => text.split(' ').filter((word) => word !== '');
    return {
      ...{ id, client, node: client, calledMs },
      words: transaction === null ? words(command) : ['exec'],
      ...(transaction !== null && {
        watched: words(transaction[1] ?? ''),
        queue: (transaction[2] ?? '').split('; ').map(words),
      }),
      ...(returnedMs !== undefined && { returnedMs }),
      ...(reply !== undefined && { reply }),
    };
  });
}

function findViolations(rows: readonly Row[]): readonly string[] {
  return checkLinearizability(historyOf(rows), clocks).findings.map(formatFinding);
}

const good: Readonly<Record<string, readonly Row[]>> = {
  'two concurrent SETs that are read in a consistent order': [
    [1, 0, 10, 'set k 1', 'OK'],
    [2, 1, 9, 'set k 2', 'OK'],
    [3, 2, 3, 'get k', '1'],
    [3, 4, 5, 'get k', '2'],
    [3, 11, 12, 'get k', '2'],
  ],
  'an unacknowledged write that takes effect much later': [
    [1, 0, undefined, 'set k 1'],
    [2, 10, 11, 'get k', null],
    [2, 500, 501, 'get k', '1'],
    [2, 502, 503, 'get k', '1'],
  ],
  'an unacknowledged write that never takes effect': [
    [1, 0, undefined, 'incr k'],
    [2, 10, 11, 'incr k', 1],
    [2, 500, 501, 'get k', '1'],
  ],
  'a key that expires a little early or late': [
    [1, 0, 1, 'set k 1 px 100', 'OK'],
    [2, 99, 99.5, 'get k', null],
    [2, 102, 102.5, 'get k', '1'],
    [2, 104, 105, 'set k 2 nx', 'OK'],
    [2, 106, 107, 'ttl k', -1],
  ],
  'a transaction that aborts although no watched key changed': [
    [1, 0, 1, 'watch k', 'OK'],
    [1, 2, 3, 'exec k: set k 1', null],
    [1, 4, 5, 'get k', null],
  ],
  'an expiry that is set and removed concurrently': [
    [1, 0, 1, 'set k 1', 'OK'],
    [1, 10, 13, 'getex k px 350', '1'],
    [2, 11, 15, 'getex k persist', '1'],
    [3, 14, 16, 'pttl k', -1],
  ],
  'MSET and MGET that are seen in parts': [
    [1, 0, 10, 'mset a 1 b 1', 'OK'],
    [2, 1, 2, 'mget a b', ['1', null]],
    [2, 3, 4, 'mget a b', ['1', '1']],
  ],
};

const bad: Readonly<Record<string, readonly Row[]>> = {
  'a SET that is lost to a concurrent INCR': [
    [1, 0, 5, 'incr k', 1],
    [2, 6, 8, 'set k 100', 'OK'],
    [1, 7, 9, 'incr k', 2],
    [2, 10, 11, 'get k', '2'],
  ],
  'two INCRs that return the same value': [
    [1, 0, 5, 'incr k', 1],
    [2, 1, 4, 'incr k', 1],
  ],
  'reads that alternate between two concurrent writes': [
    [1, 0, 20, 'set k x', 'OK'],
    [2, 1, 19, 'set k y', 'OK'],
    [3, 2, 3, 'get k', 'x'],
    [3, 4, 5, 'get k', 'y'],
    [3, 6, 7, 'get k', 'x'],
  ],
  'a read that returns an older value than the previous read': [
    [1, 0, 1, 'set k 1', 'OK'],
    [1, 2, 20, 'set k 2', 'OK'],
    [2, 3, 4, 'get k', '2'],
    [3, 5, 6, 'get k', '1'],
  ],
  'two successful RENAMEs of the same key': [
    [1, 0, 1, 'set {j}a work', 'OK'],
    [1, 2, 9, 'rename {j}a {j}b', 'OK'],
    [2, 3, 8, 'rename {j}a {j}c', 'OK'],
  ],
  'a lock that is granted twice': [
    [1, 0, 1, 'set k 1 nx px 350', 'OK'],
    [2, 150, 151, 'set k 2 nx px 350', 'OK'],
  ],
  'a transaction that commits after its watched key changed': [
    [1, 0, 1, 'watch k', 'OK'],
    [2, 2, 3, 'set k 5', 'OK'],
    [1, 4, 5, 'exec k: set k 1', ['OK']],
  ],
  'a transaction that reads a write interleaved with its commands': [
    [1, 0, 1, 'set {t}a 1', 'OK'],
    [2, 2, 9, 'exec : set {t}a 2; get {t}a', ['OK', '3']],
    [1, 3, 8, 'set {t}a 3', 'OK'],
  ],
  'a partially visible transaction': [
    [1, 0, 10, 'exec : set {t}a 1; set {t}b 1', ['OK', 'OK']],
    [2, 1, 2, 'get {t}a', '1'],
    [2, 3, 4, 'get {t}b', null],
  ],
  'an unacknowledged write that is applied twice': [
    [1, 0, undefined, 'incr k'],
    [2, 10, 11, 'get k', '1'],
    [2, 12, 13, 'set k 5', 'OK'],
    [2, 14, 15, 'get k', '6'],
  ],
  'an element that is popped by two clients': [
    [1, 0, 1, 'rpush k 1 2', 2],
    [1, 2, 9, 'lpop k', '1'],
    [2, 3, 8, 'lpop k', '1'],
  ],
  'an HINCRBY that misses an acknowledged HSET': [
    [1, 0, 1, 'hset k f 1', 1],
    [2, 2, 3, 'hincrby k f 1', 1],
  ],
  'a key that is readable after its expiry time': [
    [1, 0, 1, 'set k 1 px 100', 'OK'],
    [2, 110, 111, 'get k', '1'],
  ],
};

describe('linearizability checker', () => {
  for (const [name, rows] of Object.entries(good)) {
    it(`accepts ${name}`, () => {
      expect(findViolations(rows)).to.deep.equal([]);
    });
  }

  for (const [name, rows] of Object.entries(bad)) {
    it(`detects ${name}`, () => {
      expect(findViolations(rows)).to.have.length(1);
    });
  }

  it('prints the history around a violation and marks the conflicting operations', () => {
    const noise = Array.from({ length: 40 }, (_, at): Row => [4, at, at + 0.5, 'get k', null]);
    const history: readonly Row[] = [
      [1, 50, 51, 'set k 5', 'OK'],
      [2, 52, 53, 'get k', '5'],
      [1, 54, 55, 'set k 7', 'OK'],
      [2, 56, 57, 'get k', '7'],
      [2, 58, 59, 'get k', '7'],
      [2, 60, 61, 'get k', '7'],
      [1, 62, 67, 'incr k', 8],
      [2, 63, 68, 'incr k', 8],
      [3, 64, 65, 'exists k', 1],
    ];
    const [violation = ''] = findViolations([...noise, ...history, [1, 70, 71, 'get k', '9']]);
    expect(violation.split('\n')).to.deep.equal([
      'k: no sequential order explains all replies',
      '  before: nothing',
      '       from        to  (ms)',
      '      0.000     1.000  client 1 at n2  SET k 5 -> "OK"',
      '      2.000     3.000  client 2 at n3  GET k -> "5"',
      '      4.000     5.000  client 1 at n2  SET k 7 -> "OK"',
      '      6.000     7.000  client 2 at n3  GET k -> "7"',
      '      8.000     9.000  client 2 at n3  GET k -> "7"',
      '     10.000    11.000  client 2 at n3  GET k -> "7"',
      '*    12.000    17.000  client 1 at n2  INCR k -> 8',
      '*    13.000    18.000  client 2 at n3  INCR k -> 8',
      '     14.000    15.000  client 3 at n4  EXISTS k -> 1',
    ]);
  });
});

/** Scripts, functions and transactions at `maxmemory`. */
import { createHash } from 'node:crypto';
import { compareWithRedis } from '../support/compare-with-redis.ts';

const bodies = {
  set: "return redis.call('SET', KEYS[1], 1)",
  get: "return redis.call('GET', KEYS[1])",
  delset: "redis.call('DEL', KEYS[1]) return redis.call('SET', KEYS[1], 2)",
  none: 'return 1',
};
const flagSets = { plain: '', oom: 'allow-oom', ro: 'no-writes', both: 'no-writes,allow-oom' };

/** The errors of writes in read-only scripts have nothing to do with the limit. */
const cases = Object.entries(flagSets).flatMap(([flagsName, flags]) =>
  Object.entries(bodies)
    .filter(([name]) => !(flags.includes('no-writes') && name.endsWith('set')))
    .map(([name, body]) => ({ name: `${flagsName}_${name}`, flags, body })),
);
const registrations = cases.map(
  ({ name, flags, body }) =>
    `redis.register_function{function_name='${name}', callback=function(KEYS) ${body} end, ` +
    `flags={${flags.replace(/[^,]+/g, "'$&'")}}}`,
);
const loadLibrary = `FUNCTION LOAD REPLACE "#!lua name=lib\\n${registrations.join('\\n')}"`;
const flagged = '#!lua\\nreturn 1';
const flaggedSha1 = createHash('sha1').update('#!lua\nreturn 1').digest('hex');

const calls = [
  ...Object.values(bodies).map((body) => `EVAL "${body}" 1 k`),
  `EVAL "return redis.pcall('SET', KEYS[1], 1)" 1 k`,
  `EVAL_RO "${bodies.get}" 1 k`,
  ...cases.flatMap(({ name, flags, body }) => [
    ...['EVAL', 'EVAL_RO'].map((command) => `${command} "#!lua flags=${flags}\\n${body}" 1 k`),
    ...['FCALL', 'FCALL_RO'].map((command) => `${command} ${name} 1 k`),
  ]),
  `EVALSHA ${flaggedSha1} 0`,
  `EVALSHA ${'0'.repeat(40)} 0`,
  'FCALL missing 0',
  'EVAL "#!lua flags=unknown\\nreturn 1" 0',
  'SET k 3',
  'GET k',
  'DEL k',
];

/** The limit is set by another connection, so that it can change in the middle of a MULTI. */
const limit = (bytes: number) => `b: CONFIG SET maxmemory ${bytes}`;
const scenario = (...lines: readonly string[]) =>
  [loadLibrary, `SCRIPT LOAD "${flagged}"`, ...lines, limit(0), 'GET k'].join('\n');

const scenarios = {
  'single requests': scenario(limit(1), ...calls),
  'requests that are queued at the limit': scenario(
    limit(1),
    ...calls.flatMap((call) => ['MULTI', call, 'EXEC']),
    ...['MULTI', 'PING', 'DISCARD'],
  ),
  'requests that were queued before the limit': scenario(
    ...calls.flatMap((call) => [limit(0), 'MULTI', 'DEL k', call, limit(1), 'EXEC']),
  ),
};

for (const [reference, nodes] of [
  ['redis-server', 1],
  ['redis-7.4', 3],
] as const)
  compareWithRedis(`A full server of ${nodes} node(s)`, { reference, nodes, scenarios });

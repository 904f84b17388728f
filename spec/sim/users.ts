/**
 * Clients add and revoke passwords of one shared user, and create and delete others, under faults.
 * Then all nodes lose power, and a majority restarts first.
 *
 *   RU  acknowledged passwords work, revoked ones do not, and all members list the same users
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

export function simulateUsers(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'users', runScenario, { directives: { 'acl-ring-wide': 'yes' } });
}

async function runScenario(
  harness: WorkloadHarness,
  random: SeededRandom,
): Promise<WorkloadResult> {
  const { ring } = harness;
  const logins: { user: string; password: string; isValid: boolean }[] = [];
  const failures: string[] = [];
  let serial = 0;
  const acl = async (node: number, ...words: readonly string[]): Promise<boolean> => {
    await harness.untilUp(node);
    const [reply] = await harness.send(node, [['ACL', ...words]]);
    return reply === '+OK' || typeof reply === 'number';
  };
  const changeUser = async (node: number): Promise<void> => {
    const password = `p${serial++}`;
    const user = random.chance(0.7) ? 'shared' : password;
    const revocation = user === 'shared' ? ['SETUSER', user, `<${password}`] : ['DELUSER', user];
    const isValid = random.chance(0.5);
    if (!(await acl(node, 'SETUSER', user, 'on', `>${password}`))) return;
    if (isValid || (await acl(node, ...revocation))) logins.push({ user, password, isValid });
  };
  const check = async (node: number): Promise<void> => {
    for (const { user, password, isValid } of logins) {
      const reply = await ring.run(node, 'AUTH', user, password);
      if ((reply === '+OK') !== isValid)
        failures.push(`RU: n${node + 1} answers ${user} ${password} with ${reply}`);
    }
  };
  const converge = async (): Promise<void> => {
    const users = await harness.healAndConverge(
      async (node) => `${await harness.send(node, [['ACL', 'LIST']])}`,
    );
    if (users === undefined) failures.push('RU: the members list different users');
    for (const node of ring.present) await check(node);
  };

  await harness.runClients(random, async (node, count) => {
    for (let left = count; left > 0; left--) {
      await changeUser(node);
      await harness.sleep(random.below(300));
    }
  });
  await converge();

  const [writer = 0, ...others] = ring.present;
  if (random.chance(0.5))
    harness.isolate([random.chance(0.7) ? writer : random.pick(others)], 10_000);
  await ring.time.run(changeUser(writer));
  for (const node of ring.present) ring.crash(node, 'power');
  for (const a of ring.present) for (const b of ring.present) ring.heal(a, b);
  await ring.time.run(Promise.all(others.map((node) => ring.start(node))));
  for (const node of others) await check(node);
  await converge();
  return { failures, counts: new Map() };
}

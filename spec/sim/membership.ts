/**
 * Checks that the members of a healed ring agree on membership.
 *
 *   I12         all nodes report the same layout and no change in progress
 *   membership  soon after healing, every node lists exactly the expected members, all up
 *   refuted     no member was suspected more often than the injected faults explain
 */

import type { CheckerContext } from './checker-context.ts';
import { runWithRetries } from './convergence.ts';
import type { Nemesis } from './nemesis.ts';
import type { RingStatusReply } from './operator-commands.ts';
import type { SimPlan } from './plan-types.ts';
import { isError } from './requests.ts';

const agreementTimeoutMs = 30_000;
const pollMs = 200;

export async function checkMembership(
  checks: CheckerContext,
  nemesis: Nemesis,
  plan: SimPlan,
): Promise<void> {
  const { ring, layouts, reportViolation } = checks;
  const endMs = ring.time.nowMs + agreementTimeoutMs;
  let problem = await findDisagreement(checks, nemesis);
  while (problem !== undefined && ring.time.nowMs < endMs) {
    await ring.time.advance(pollMs);
    problem = await findDisagreement(checks, nemesis);
  }
  if (problem !== undefined) {
    reportViolation('membership', `${problem}, ${agreementTimeoutMs} ms after everything healed`);
    return;
  }
  nemesis.operators.check();
  layouts.settle();
  await checkOwners(checks);
  if (Object.values(plan.chaos).every((value) => value === 0)) await checkRefuted(checks, nemesis);
}

async function findDisagreement(
  { ring, layouts }: CheckerContext,
  { operators }: Nemesis,
): Promise<string | undefined> {
  if (operators.unfinishedChange() !== undefined) return operators.unfinishedChange();
  const { present } = ring;
  const expected = present.map((node) => `${ring.at(node).host} up`).join(' ');
  for (const node of present) {
    const { host, isUp, startError } = ring.at(node);
    if (!isUp) return `${host} is not up: ${startError ?? 'no error'}`;
    const status = (await ring.run(node, 'DYN.RING', 'STATUS')) as RingStatusReply | string;
    if (typeof status === 'string') return `${host} replied ${status}`;
    const { version, transition, members } = status;
    const newest = layouts.newest?.version;
    if (version !== newest) return `${host} is at layout ${version}, others at ${newest}`;
    if (transition !== 0) return `${host} is still in a layout change`;
    const actual = members.map(({ name, state }) => `${name} ${state}`).sort();
    if (actual.join(' ') !== expected) return `${host} sees ${actual.join(' ')}, not ${expected}`;
  }
  return undefined;
}

/** Checks that DYN.RING OWNERS matches the layouts on disk for every key. */
async function checkOwners({
  ring,
  ledger,
  layouts,
  reportViolation,
}: CheckerContext): Promise<void> {
  for (const key of ledger.keys.keys()) {
    const owners = layouts.ownersOf(key).map((node) => ring.at(node).host);
    for (const node of ring.present.filter((index) => ring.at(index).isUp)) {
      const request = ['DYN.RING', 'OWNERS', key];
      // A node refuses requests while it is rebuilding.
      const names = (await runWithRetries(ring, node, request, isError)) as string[];
      if (!isError(names) && names.join(' ') === owners.join(' ')) continue;
      reportViolation(
        'I12',
        `n${node + 1} reports ${names} as owners of ${key}, expected ${owners}`,
      );
    }
  }
}

async function checkRefuted(
  { ring, reportViolation }: CheckerContext,
  { injected }: Nemesis,
): Promise<void> {
  const faultCount = [...injected.values()].reduce((sum, count) => sum + count, 0);
  // Overlapping faults heal in stages, and each stage can raise a new suspicion.
  const limit = faultCount > 1 ? 2 * faultCount : faultCount;
  for (const node of ring.present) {
    const refuted = Number((await ring.info(node)).get('suspicions_refuted'));
    if (refuted > limit) {
      reportViolation(
        'refuted',
        `n${node + 1} refuted ${refuted} suspicions after only ${faultCount} faults`,
      );
    }
  }
}

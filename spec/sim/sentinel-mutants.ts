/** Mutants for the election of the Sentinel master. */

import type { Mutant } from './mutant-types.ts';

const core = 'lib/cluster/sentinel/election-core.ts';
const election = 'lib/cluster/sentinel/master-election.ts';

export const sentinelMutants: readonly Mutant[] = [
  {
    name: 'sentinel-ignores-witnesses',
    why: 'a member replaces a master that only it cannot reach',
    only: 'sentinels',
    edits: [{ file: core, find: 'vote.seesMaster &&', replace: 'false &&' }],
  },
  {
    name: 'sentinel-nominates-early',
    why: 'a restarted member nominates a master before it has asked its peers',
    only: 'sentinels',
    edits: [{ file: election, find: 'hasHeardAll && ', replace: '' }],
  },
  {
    name: 'sentinel-stops-as-master',
    why: 'a member shuts down while it is still the master',
    only: 'sentinels',
    edits: [{ file: election, find: 'this.#isCandidate = false;', replace: '' }],
  },
  {
    name: 'sentinel-master-without-quorum',
    why: 'an isolated member names itself',
    only: 'sentinels',
    edits: [{ file: election, find: ' && this.#deps.canServe()', replace: '' }],
  },
];

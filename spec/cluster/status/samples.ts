import type { NodeVitals } from '../../../lib/cluster/status/ring-report.ts';

export const healthyVitals: NodeVitals = {
  version: '0.3.0',
  notReadyReason: '',
  storageState: 'ok',
  ringVersion: 7,
  unreachableMembers: 0,
  storageBytes: 2 ** 40,
  records: 42,
  hints: 0,
  term: 0,
  elections: 0,
  incompleteLoads: 0,
  workers: [],
  crossGroupPrefixes: [],
  pendingPartitions: 0,
  isChanging: false,
  hasLayoutConflict: false,
  isDiskFull: false,
  servesReplicas: true,
};

export const troubledVitals: NodeVitals = {
  ...healthyVitals,
  notReadyReason: 'stopping',
  unreachableMembers: 1,
  hints: 3,
  pendingPartitions: 5,
  isChanging: true,
  isDiskFull: true,
};

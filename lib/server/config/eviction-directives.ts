/** The directives that limit the size of a node's data. */
import { evictionPolicies } from '../../replication/eviction/policy.ts';
import { choice, integer, type SupportedDirective, size } from './values.ts';

export const evictionDirectives: readonly SupportedDirective[] = [
  {
    name: 'maxmemory',
    default: '0',
    ...size(0, Number.MAX_SAFE_INTEGER),
    mutable: true,
    summary:
      'Limit on the data that this node stores on disk; 0 means none. To limit RAM, use cache-bytes.',
  },
  {
    name: 'maxmemory-policy',
    default: 'noeviction',
    ...choice(...evictionPolicies),
    mutable: true,
    summary: 'Which keys are deleted at maxmemory; noeviction refuses writes instead.',
  },
  {
    name: 'maxmemory-samples',
    default: '5',
    ...integer(1, 64),
    mutable: true,
    summary: 'Random keys examined for each one that is evicted; more is more exact and slower.',
  },
  {
    name: 'lfu-log-factor',
    default: '10',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary: "How slowly a key's access frequency grows under an LFU policy.",
  },
  {
    name: 'lfu-decay-time',
    default: '1',
    ...integer(0, 2 ** 31 - 1),
    mutable: true,
    summary: "Idle minutes for which a key's access frequency drops by one; 0 means never.",
  },
];

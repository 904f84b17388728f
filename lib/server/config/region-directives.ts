/** Directives that link a ring to those of other regions. */

import {
  addresses,
  type DirectiveValueType,
  hostAddress,
  integer,
  type SupportedDirective,
  size,
  word,
} from './values.ts';

/** A name appears in INFO, in metric labels and on command lines. */
const regionName: DirectiveValueType = {
  parse: ([name, ...others]) =>
    name !== undefined &&
    others.length === 0 &&
    /^([\p{L}\p{N}][\p{L}\p{N}._-]{0,62})?$/u.test(name)
      ? name
      : undefined,
  expects: "argument must be up to 63 letters, digits, '.', '_' or '-'",
};

const patterns: DirectiveValueType = {
  parse: (items) => items.join(' ').split(/\s+/).filter(Boolean).join(' '),
  expects: 'arguments must be glob patterns',
};

export const regionDirectives: readonly SupportedDirective[] = [
  {
    name: 'region',
    default: '',
    ...regionName,
    summary:
      "Name of this ring's region, the same on all members; empty means no links to other regions.",
  },
  {
    name: 'region-port',
    default: '0',
    ...integer(0, 65_535),
    summary: 'Port for the nodes of other regions; 0 means port + 20000.',
  },
  {
    name: 'region-announce-host',
    default: '',
    ...hostAddress,
    summary: 'Host at which other regions reach this node; defaults to the one that its peers use.',
  },
  {
    name: 'region-announce-port',
    default: '0',
    ...integer(0, 65_535),
    summary: 'Port at which other regions reach this node; 0 means region-port.',
  },
  {
    name: 'region-secret',
    default: '',
    ...word,
    mutable: true,
    summary: 'Shared secret that authenticates regions; without it, only local nodes are accepted.',
  },
  {
    name: 'region-alternate-secret',
    default: '',
    ...word,
    mutable: true,
    summary: 'A second valid region secret, for changing region-secret without downtime.',
  },
  {
    name: 'region-seeds',
    default: '',
    ...addresses,
    summary:
      'Addresses (host:region-port) in an existing region, to which a new, empty ring links itself.',
  },
  {
    name: 'region-backlog-bytes',
    default: '268435456',
    ...size(0, 2 ** 40),
    mutable: true,
    summary:
      'Memory for writes that another region has yet to store; a repair sends those that do not fit.',
  },
  {
    name: 'region-channels',
    default: '',
    ...patterns,
    mutable: true,
    summary:
      'Patterns of the channels whose messages this node also publishes in the other regions.',
  },
];

/** Directives of the Sentinel endpoint. */

import type { SentinelPorts } from '../../cluster/sentinel/sentinel-status.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import {
  choice,
  type DirectiveValueType,
  integer,
  type SupportedDirective,
  word,
} from './values.ts';

const port = { default: '0', ...integer(0, 65_535) };

/** Spaces delimit the fields of events, and commas those of INFO. */
const masterNames: DirectiveValueType = {
  parse: (items) => {
    const names = [...new Set(items.join(' ').match(/[^\s,]+/g))].join(' ');
    return names === '' || /\p{Cc}/u.test(names) ? undefined : names;
  },
  expects: 'arguments must be one or more names without control characters',
};

export const sentinelDirectives: readonly SupportedDirective[] = [
  {
    name: 'sentinel-port',
    ...port,
    summary: 'Port for Sentinel clients, usually 26379; 0 means none.',
  },
  {
    name: 'sentinel-tls-port',
    ...port,
    summary: 'Port for Sentinel clients that use TLS, with the tls-* settings; 0 means none.',
  },
  {
    name: 'sentinel-master-name',
    default: 'mymaster',
    ...masterNames,
    mutable: true,
    summary: 'One or more names under which Sentinel clients look up the ring.',
  },
  {
    name: 'sentinel-requirepass',
    default: '',
    ...word,
    mutable: true,
    summary: 'Password of the Sentinel ports; empty means none.',
  },
  {
    name: 'sentinel-announce-port',
    ...port,
    summary:
      'Port announced in place of sentinel-port, or of sentinel-tls-port if only that is set.',
  },
  {
    name: 'sentinel-announce-tls',
    default: 'auto',
    ...choice('auto', 'yes', 'no'),
    mutable: true,
    summary: 'Whether Sentinel clients are sent to tls-port; auto sends those that ask over TLS.',
  },
  {
    name: 'sentinel-replica-port',
    ...port,
    summary:
      'Additional client port on which the node reports the role of a replica; 0 means none.',
  },
  { name: 'sentinel-replica-tls-port', ...port, summary: 'Like sentinel-replica-port, with TLS.' },
];

export function hasSentinelPort(settings: Settings): boolean {
  return settings.number('sentinel-port') > 0 || settings.number('sentinel-tls-port') > 0;
}

export function announcedSentinelPorts(settings: Settings): SentinelPorts {
  const plain = settings.number('sentinel-port');
  const tls = settings.number('sentinel-tls-port');
  const announced = settings.number('sentinel-announce-port');
  return {
    sentinel: plain > 0 ? announced || plain : 0,
    sentinelTls: plain > 0 ? tls : announced || tls,
    replica: settings.number('sentinel-replica-port'),
    replicaTls: settings.number('sentinel-replica-tls-port'),
  };
}

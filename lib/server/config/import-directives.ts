/** Directives for the link to the source of a live import. They apply to each new connection. */

import { integer, type SupportedDirective, word, yesNo } from './values.ts';

export const importDirectives: readonly SupportedDirective[] = [
  {
    name: 'masteruser',
    aliases: ['primaryuser'],
    default: '',
    mutable: true,
    ...word,
    summary: 'User with which `REPLICAOF` authenticates to the source.',
  },
  {
    name: 'masterauth',
    aliases: ['primaryauth'],
    default: '',
    mutable: true,
    ...word,
    summary: 'Password with which `REPLICAOF` authenticates to the source.',
  },
  {
    name: 'tls-replication',
    default: 'no',
    mutable: true,
    ...yesNo,
    summary: 'Connect to the source of `REPLICAOF` with TLS.',
  },
  {
    name: 'repl-timeout',
    default: '60',
    mutable: true,
    ...integer(-1, Number.MAX_SAFE_INTEGER),
    summary: 'Seconds of silence after which `REPLICAOF` reconnects to the source.',
  },
];

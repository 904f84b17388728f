/** The fuzz target for the table of ring-wide users. */

import { type UserTable, userChangeKinds } from '../../lib/redis/acl/user-history.ts';
import { decodeUserTable, encodeUserTable } from '../../lib/redis/acl/user-table-codec.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

const history = userChangeKinds.map((kind, atMs) => ({
  kind,
  atMs,
  nonce: 7,
  allChannels: true,
  rules: ['on', '~\xff*'],
}));

const tableOf = (length: number): UserTable =>
  new Map(Array.from({ length }, (_, at) => [`user${at}`, history]));

export const userTargets: readonly FuzzTarget[] = [
  codecTarget('user table', {
    values: [0, 1, 3].map(tableOf),
    write: encodeUserTable,
    read: decodeUserTable,
    sized: tableOf,
  }),
];

/** Derives a command's Redis ACL categories from its flags and its group. */
import { categories } from '../../redis/acl/catalogue.ts';
import type { Command } from '../core/command.ts';
import { categoryOverrides } from '../metadata/command-attributes.ts';
import type { CommandGroup } from '../metadata/command-metadata.ts';

const categoryOfGroup: { readonly [group in CommandGroup]?: string } = {
  string: 'string',
  bitmap: 'bitmap',
  hyperloglog: 'hyperloglog',
  hash: 'hash',
  set: 'set',
  'sorted-set': 'sortedset',
  geo: 'geo',
  list: 'list',
  stream: 'stream',
  generic: 'keyspace',
  connection: 'connection',
  transactions: 'transaction',
  scripting: 'scripting',
};

/** For a subcommand, `fullName` includes the parent, as in `acl|list`. */
export function aclCategoriesOf({
  row,
  fullName,
}: {
  readonly row: Command;
  readonly fullName: string;
}): readonly string[] {
  const { flags } = row;
  const groupCategory = row.handler === undefined ? undefined : categoryOfGroup[row.group];
  const found = new Set(
    categoryOverrides.get(fullName) ?? (groupCategory === undefined ? [] : [groupCategory]),
  );
  if (flags.includes('pubsub')) found.add('pubsub');
  if (flags.includes('write')) found.add('write');
  if (flags.includes('readonly') && row.group !== 'scripting') found.add('read');
  if (flags.includes('admin')) found.add('admin').add('dangerous');
  if (flags.includes('blocking')) found.add('blocking');
  found.add(flags.includes('fast') ? 'fast' : 'slow');
  return categories.filter((category) => found.has(category));
}

/**
 * The commands that ACL rules may refer to: this server's commands, plus the Redis commands that it
 * does not implement.
 */

import { AclCatalogue, type KnownCommand } from '../../redis/acl/catalogue.ts';
import { aclCategoriesOf } from '../acl/categories.ts';
import type { Command } from '../core/command.ts';
import { commandTable } from './table.ts';

/**
 * Unimplemented Redis commands, keyed by their ACL categories. They are listed so that existing
 * Redis ACL rules load unchanged.
 */
const onlyInRedis: { readonly [categories: string]: string } = {
  'admin slow dangerous':
    'failover module|load module|loadex module|unload psync latency|graph ' +
    'cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|delslots ' +
    'cluster|delslotsrange cluster|failover cluster|flushslots cluster|replicate ' +
    'cluster|reset cluster|set-config-epoch cluster|setslot',
  slow: 'cluster|links memory|doctor memory|malloc-stats memory|stats',
  'read fast': 'lolwut',
  'keyspace write slow dangerous': 'migrate',
  'keyspace write fast dangerous': 'swapdb',
  'write hyperloglog admin slow dangerous': 'pfdebug',
  'hyperloglog admin slow dangerous': 'pfselftest',
};

const missing: readonly KnownCommand[] = Object.entries(onlyInRedis).flatMap(([list, names]) =>
  names.split(' ').map((name) => ({ name, categories: list.split(' ') })),
);

function catalogueEntries(row: Command): readonly KnownCommand[] {
  const subcommands = (row.subcommands ?? []).map((sub) =>
    toKnownCommand(sub, `${row.name}|${sub.name}`),
  );
  const others = missing.filter(({ name }) => name.startsWith(`${row.name}|`));
  return [toKnownCommand(row, row.name), ...subcommands, ...others];
}

function toKnownCommand(row: Command, fullName: string): KnownCommand {
  return { name: fullName, categories: aclCategoriesOf({ row, fullName }) };
}

export const aclCatalogue = new AclCatalogue([
  ...commandTable.flatMap(catalogueEntries),
  ...missing.filter(({ name }) => !name.includes('|')),
]);

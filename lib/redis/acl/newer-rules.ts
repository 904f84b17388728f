/**
 * ACL rules for commands and categories that Redis 8, Valkey 9.1 and their bundled modules
 * have and this server lacks. They have no effect, but are written back by ACL SAVE and CONFIG
 * REWRITE, so that `-xnack` still holds on a server that implements the command.
 *
 * The names stay out of the catalogue: a user who never mentions them must keep a description that
 * Redis 7.0 and older ring members can parse. Other unknown names remain errors, to catch typos.
 */

/** Maps a command or `@category` to whether it is allowed, in the order of the rules. */
export type NewerRules = ReadonlyMap<string, boolean>;

const commandsByCategories: { readonly [categories: string]: string } = {
  // Redis puts its vector set commands in no category.
  none:
    'vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr ' +
    'vsim',
  'admin slow dangerous':
    'cluster|cancelslotmigrations cluster|getslotmigrations cluster|migrateslots ' +
    'cluster|migration cluster|syncslots commandlog|get commandlog|len commandlog|reset ' +
    'hotkeys|get hotkeys|reset hotkeys|start hotkeys|stop',
  'keyspace read slow': 'clusterscan',
  'keyspace write admin slow dangerous': 'cluster|flushslot',
  'keyspace write slow dangerous': 'trimslots',
  'read array fast': 'arcount arget arlen armget arnext',
  'read array slow': 'argetrange argrep arinfo arlastitems arop arscan',
  slow: 'cluster|slot-stats commandlog commandlog|help hotkeys hotkeys|help',
  'slow connection': 'client|capa client|import-source',
  'slow scripting': 'script|show',
  'write array fast': 'ardel arinsert armset arseek arset',
  'write array slow': 'ardelrange arring',
  'write stream fast': 'xcfgset xidmprecord xnack',
  'write string fast': 'increx',
};

const commands: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries(commandsByCategories).flatMap(([list, names]) => {
    const categories = list.split(' ').map((category) => `@${category}`);
    return names.split(' ').map((name) => [name, categories]);
  }),
);

const category = /^@(array|bloom|cms|cuckoo|json|search|tdigest|timeseries|topk)$/;
const moduleCommand = /^(bf|cf|cms|_?ft|json|search|tdigest|timeseries|topk|ts)\.[\w|-]+$/;

/** `name` is in lower case and has no sign. */
export function isNewerName(name: string): boolean {
  return commands.has(name) || category.test(name) || moduleCommand.test(name);
}

/** Applies a later rule for `name`, a command or `@category`, to the recorded rules it covers. */
export function overrideNewerRules(rules: NewerRules, name: string, allowed: boolean): NewerRules {
  const covers = (recorded: string): boolean => {
    if (!name.startsWith('@')) return recorded.startsWith(`${name}|`);
    // If the categories are unknown, choose the outcome that grants less.
    return commands.get(recorded)?.includes(name) ?? !(allowed || category.test(name));
  };
  const others = [...rules].filter(([recorded]) => recorded !== name);
  return new Map(others.map(([recorded, was]) => [recorded, covers(recorded) ? allowed : was]));
}

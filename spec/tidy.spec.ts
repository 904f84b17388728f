/**
 * The structure of lib/, checked as text: floors, ports, purity, columns, names. Each rule is also
 * shown to find a planted fault, because a check that cannot fail proves nothing.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix, relative } from 'node:path';
import { expect } from 'chai';
import { root } from './support/root.ts';

interface Source {
  readonly path: string;
  readonly text: string;
}

/** Folder or file of lib/ -> floor. Imports go strictly down, or stay in the folder. */
const floors: ReadonlyMap<string, number> = new Map([
  ['base', 0],
  ['causal', 1],
  ['ring', 1],
  ['collections', 1],
  ['rdb', 1],
  ['protocol', 1],
  ['updates', 1],
  ['users', 1],
  ['runtime', 1],
  ['lua/values', 1],
  ['lua/syntax', 2],
  ['lua/compiler', 3],
  ['lua/library', 4],
  ['lua', 5],
  ['storage', 2],
  ['storage/level', 3],
  ['storage/log', 3],
  ['transport', 2],
  ['gossip', 3],

  ['records', 3],
  ['replica/rows', 4],
  ['replica/collections', 5],
  ['replica', 6],
  ['membership', 7],
  ['pubsub', 7],
  ['coordinator/succession', 8],
  ['coordinator/common', 9],
  ['coordinator/reads', 10],
  ['coordinator/writes', 11],
  ['coordinator', 12],
  ['antientropy', 12],
  ['handoff', 13],
  ['units', 13],
  ['commands', 14],
  ['commands/acl', 15],
  ['commands/cluster', 15],
  ['commands/connection', 15],
  ['commands/generic', 15],
  ['commands/geo', 15],
  ['commands/hash', 15],
  ['commands/hyperloglog', 15],
  ['commands/inspection', 15],
  ['commands/list', 15],
  ['commands/pubsub', 15],
  ['commands/scripting', 15],
  ['commands/server', 15],
  ['commands/set', 15],
  ['commands/sorted-set', 15],
  ['commands/stream', 15],
  ['commands/string', 15],
  ['commands/dump', 16],
  ['commands/dynamo', 16],
  ['commands/sort', 16],
  ['commands/dispatch', 17],
  ['server', 18],
  ['config', 19],
  ['monitoring', 19],
  ['node', 20],
  ['launch', 21],
  ['local-ring', 22],
  ['index.ts', 22],
  ['program.ts', 22],
  ['main.ts', 23],
]);

/** What may come from outside, by file or folder; everything else imports nothing. */
const packages: readonly (readonly [place: string, names: readonly string[]])[] = [
  ['lua/compiler/compile.ts', ['node:vm']],
  ['base/hashable.ts', ['node:crypto']],
  ['lua/sha1.ts', ['node:crypto']],
  ['runtime/system.ts', ['node:crypto', 'node:perf_hooks', 'node:timers', 'node:zlib']],
  ['runtime/process-view.ts', ['node:os', 'node:perf_hooks']],
  ['storage/level/level-storage.ts', ['classic-level', 'node:path']],
  ['storage/level/level-view.ts', ['classic-level']],
  ['storage/level/disk-files.ts', ['node:fs', 'node:fs/promises', 'node:path', 'node:util']],
  ['runtime/shared-reads.ts', ['node:net']],
  ['transport/tcp-sockets.ts', ['node:dns', 'node:net']],
  ['monitoring/exposition.ts', ['prom-client']],
  ['monitoring/http-server.ts', ['node:events', 'node:fs', 'node:http', 'node:net']],
  ['launch/health-check.ts', ['node:http']],
  ['launch/monitoring.ts', ['node:crypto', 'node:perf_hooks', 'node:v8']],
  ['server', ['node:net', 'denque']],
  ['server/listeners.ts', ['node:fs', 'node:tls']],
  ['runtime/directories.ts', ['node:fs', 'node:path']],
  ['runtime/log-file.ts', ['node:fs', 'node:path']],
  ['launch/arguments.ts', ['node:child_process', 'node:fs']],
  ['launch/background.ts', ['node:fs']],
  ['launch/log.ts', ['node:path', 'pino']],
  ['launch/service-manager.ts', ['node:child_process']],
  ['launch/signals.ts', ['node:inspector', 'node:tty']],
  ['program.ts', ['node:path', 'node:v8']],
  ['main.ts', ['node:module', 'node:zlib']],
  ['config/conf-reader.ts', ['node:fs', 'node:path']],
  ['config/user-rules.ts', ['node:crypto']],
  ['config/users-file.ts', ['node:fs']],
  ['config/conf-writer.ts', ['node:fs']],
  ['config/replace-file.ts', ['node:fs', 'node:path']],
  ['config/tls-authorities.ts', ['node:crypto', 'node:fs']],
  ['server/client-certificates.ts', ['node:tls']],
  ['config/data-directory.ts', ['node:fs', 'node:path']],
  ['config/tls-options.ts', ['node:crypto', 'node:fs', 'node:path', 'node:tls']],
  ['local-ring/node-process.ts', ['node:child_process']],
  ['local-ring/probe.ts', ['node:events', 'node:net']],
  ['local-ring/main.ts', ['node:fs', 'node:url']],
];

/** The real ports: opened by `launch/launch.ts` alone, besides their own folder. */
const ports = new Set([
  'runtime/system.ts',
  'runtime/process-view.ts',
  'storage/level/level-storage.ts',
  'transport/tcp-sockets.ts',
  'server/resp-server.ts',
]);

/** These may read clocks, set timers, or touch the process. */
const ambientAllowed = [
  'runtime/system.ts',
  'runtime/process-view.ts',
  'storage/level/level-storage.ts',
  'storage/level/disk-files.ts',
  'server/',
  'runtime/log-file.ts',
  'launch/',
  'program.ts',
  'main.ts',
  'local-ring/node-process.ts',
  'local-ring/main.ts',
];

const ambient =
  /\b(Date\.now|new Date|Math\.random|setTimeout|setInterval|setImmediate|performance\.|process\.|queueMicrotask|console\.)/;

const pure = /^(base|causal|lua|rdb|ring|protocol|updates|users)\/|-core\.ts$/;
/** base/later.ts is where promises and values meet. */
const promiseAllowed = new Set(['base/later.ts']);

function floorOf(path: string): number {
  const floor = floors.get(path.includes('/') ? posix.dirname(path) : path);
  if (floor === undefined) throw new Error(`${path} stands on no floor`);
  return floor;
}

function importsOf(text: string): string[] {
  return [...text.matchAll(/^(?:import|export)\b[^'"]*?from '([^']+)'/gm)].map((m) => m[1] ?? '');
}

function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, '').replaceAll(/(^|\s)\/\/.*$/gm, '');
}

function floorFaults({ path, text }: Source): string[] {
  return importsOf(text).flatMap((target) => {
    if (!target.startsWith('.')) {
      const allowed = packages.some(
        ([place, names]) =>
          (path === place || path.startsWith(`${place}/`)) && names.includes(target),
      );
      return allowed ? [] : [`${path} must not import the package ${target}`];
    }
    const to = posix.normalize(posix.join(posix.dirname(path), target));
    const sameFolder = path.includes('/') && posix.dirname(to) === posix.dirname(path);
    if (ports.has(to) && path !== 'launch/launch.ts' && !sameFolder) {
      return [`${path} opens the real door ${to}`];
    }
    return sameFolder || floorOf(to) < floorOf(path) ? [] : [`${path} must not import ${to}`];
  });
}

function ambientFaults({ path, text }: Source): string[] {
  if (ambientAllowed.some((place) => path === place || path.startsWith(place))) return [];
  const found = ambient.exec(withoutComments(text));
  return found ? [`${path} uses the ambient ${found[0]}`] : [];
}

function purityFaults({ path, text }: Source): string[] {
  if (!pure.test(path) || promiseAllowed.has(path)) return [];
  const found = /\b(async|await|Promise)\b/.exec(withoutComments(text));
  return found ? [`${path} is pure and must not hold ${found[0]}`] : [];
}

function columnFaults({ path, text }: Source): string[] {
  return text
    .split('\n')
    .flatMap((line, index) => (line.length > 100 ? [`${path}:${index + 1} is too long`] : []));
}

function sourcesIn(folder: string): readonly Source[] {
  const top = join(root, folder);
  return readdirSync(top, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name.endsWith('.ts'))
    .map((entry) => {
      const file = join(entry.parentPath, entry.name);
      return { path: relative(top, file), text: readFileSync(file, 'utf8') };
    });
}

const sources = sourcesIn('lib');
const files = ['lib', 'spec'].flatMap((top) => sourcesIn(top).map(({ path }) => `/${top}/${path}`));

/** Files that comments name, with or without their folder. */
function nameFaults({ path, text }: Source): string[] {
  const comments = text.match(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/.*$/gm) ?? [];
  const names = comments.join('\n').match(/(?<![\w./-])[\w/-]*\w\.ts\b/g) ?? [];
  return names
    .filter((name) => !files.some((file) => file.endsWith(`/${name}`)))
    .map((name) => `${path} names ${name}, which is not there`);
}

describe('the structure of lib', () => {
  it('imports only from lower floors and takes packages only through their ports', () => {
    expect(sources.flatMap(floorFaults)).to.deep.equal([]);
  });

  it('reads no ambient clock, timer, randomness or process outside the ports', () => {
    expect(sources.flatMap(ambientFaults)).to.deep.equal([]);
  });

  it('holds no promise on the pure floors and in cores', () => {
    expect(sources.flatMap(purityFaults)).to.deep.equal([]);
  });

  it('stays within 100 columns', () => {
    expect(sources.flatMap(columnFaults)).to.deep.equal([]);
  });

  it('names only files that are there', () => {
    expect(sources.flatMap(nameFaults)).to.deep.equal([]);
  });

  const planted: readonly (readonly [string, Source, (source: Source) => string[]])[] = [
    [
      'an upward import',
      { path: 'causal/a.ts', text: "import { x } from '../storage/b.ts';" },
      floorFaults,
    ],
    [
      'a same-floor import',
      { path: 'causal/a.ts', text: "import { x } from '../ring/b.ts';" },
      floorFaults,
    ],
    [
      'node:crypto in ring',
      { path: 'ring/a.ts', text: "import { x } from 'node:crypto';" },
      floorFaults,
    ],
    [
      'a real door in node.ts',
      { path: 'node/node.ts', text: "import { x } from '../storage/level/level-storage.ts';" },
      floorFaults,
    ],
    [
      'the configuration in server',
      { path: 'server/a.ts', text: "import { x } from '../config/config.ts';" },
      floorFaults,
    ],
    [
      'ambient randomness',
      { path: 'replica/a.ts', text: 'const x = Math.random();' },
      ambientFaults,
    ],
    [
      'an async core',
      { path: 'coordinator/common/get-core.ts', text: 'async function get() {}' },
      purityFaults,
    ],
    [
      'the name of a file that is gone',
      { path: 'base/a.ts', text: '/** As in storage/gone.ts and base/later.ts. */' },
      nameFaults,
    ],
    ['a long line', { path: 'base/a.ts', text: 'x'.repeat(101) }, columnFaults],
  ];
  for (const [name, source, check] of planted) {
    it(`would find ${name}`, () => {
      expect(check(source)).to.have.length(1);
    });
  }
});

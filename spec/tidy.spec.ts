/**
 * Checks the source text of lib/ for import direction, cycles, injected I/O, purity and stale file
 * references. Each check also runs on a deliberate violation to prove that it can fail.
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join, posix, relative } from 'node:path';
import { expect } from 'chai';
import { root } from './support/root.ts';

interface Source {
  readonly path: string;
  readonly text: string;
}

/** The areas of lib/, lowest first. A file may import from its own area and from lower ones. */
const areas = ['base', 'redis', 'model', 'storage', 'cluster', 'replication', 'commands', 'server'];

/** The external modules that each file or folder may import. Unlisted files may import none. */
const allowedPackages: readonly (readonly [place: string, names: readonly string[]])[] = [
  ['redis/lua/compiler/compile.ts', ['node:vm']],
  ['commands/string/value-conditions.ts', ['@node-rs/xxhash', 'node:module']],
  ['storage/engine/level/crc32c.ts', ['@node-rs/crc32', 'node:module']],
  ['base/hashable.ts', ['node:crypto']],
  ['redis/lua/sha1.ts', ['node:crypto']],
  ['base/runtime/system.ts', ['node:crypto', 'node:perf_hooks', 'node:timers', 'node:zlib']],
  ['base/runtime/process-stats.ts', ['node:os', 'node:perf_hooks']],
  ['storage/engine/level/level-storage.ts', ['classic-level', 'node:path']],
  ['storage/engine/level/level-view.ts', ['classic-level']],
  ['storage/engine/level/disk-files.ts', ['node:fs', 'node:fs/promises', 'node:path', 'node:util']],
  ['cluster/transport/tls-session.ts', ['node:stream', 'node:tls']],
  ['cluster/transport/tls-trial.ts', ['node:stream', 'node:tls']],
  ['cluster/transport/tls-sockets.ts', ['node:tls']],
  ['base/runtime/shared-reads.ts', ['node:net']],
  ['base/runtime/socket-writes.ts', ['node:fs', 'node:net']],
  ['cluster/transport/tcp-sockets.ts', ['node:dns', 'node:net']],
  ['server/monitoring/exposition.ts', ['prom-client']],
  ['server/monitoring/http-server.ts', ['node:events', 'node:fs', 'node:http', 'node:net']],
  ['server/console/browser', ['uplot']],
  ['server/launch/health-check.ts', ['node:http']],
  ['server/launch/monitoring.ts', ['node:crypto', 'node:perf_hooks', 'node:v8']],
  ['server/clients', ['node:net', 'denque']],
  ['server/clients/listeners.ts', ['node:fs', 'node:tls']],
  ['base/runtime/directories.ts', ['node:fs', 'node:path']],
  ['base/runtime/log-file.ts', ['node:fs', 'node:path']],
  ['server/launch/arguments.ts', ['node:child_process', 'node:fs']],
  ['server/launch/invocation.ts', ['node:fs']],
  ['server/cli', ['commander', 'node:crypto', 'node:fs', 'node:net', 'node:timers/promises']],
  ['server/cli/backup-destinations.ts', ['node:path']],
  ['server/cli/connection.ts', ['ioredis']],
  ['server/cli/endpoint.ts', ['node:tls']],
  ['server/cli/import-input.ts', ['node:path']],
  ['server/cli/progress.ts', ['cli-progress']],
  ['server/cli/terminal.ts', ['node:readline']],
  ['server/cli/text.ts', ['cli-table3']],
  ['server/launch/backup-target.ts', ['node:fs', 'node:fs/promises', 'node:path']],
  ['server/launch/gzip.ts', ['node:stream', 'node:zlib']],
  ['server/launch/s3-store.ts', ['@aws-sdk/client-s3']],
  ['server/launch/source-socket.ts', ['node:net', 'node:tls']],
  ['server/launch/daemonize.ts', ['node:fs']],
  ['server/launch/log.ts', ['node:path', 'pino']],
  ['server/launch/service-manager.ts', ['node:child_process']],
  ['server/launch/signals.ts', ['node:inspector', 'node:tty']],
  ['server/launch/v8-tuning.ts', ['node:v8']],
  ['program.ts', ['node:path']],
  ['main.ts', ['node:module', 'node:zlib']],
  ['server/config/conf-reader.ts', ['node:fs', 'node:path']],
  ['server/config/user-rules.ts', ['node:crypto']],
  ['server/config/users-file.ts', ['node:fs']],
  ['server/config/conf-writer.ts', ['node:fs']],
  ['server/config/replace-file.ts', ['node:fs', 'node:path']],
  ['server/config/peer-tls.ts', ['node:crypto', 'node:tls']],
  ['server/config/tls-authorities.ts', ['node:crypto', 'node:fs']],
  ['server/clients/client-certificates.ts', ['node:tls']],
  ['server/config/data-directory.ts', ['node:fs', 'node:path']],
  ['server/config/tls-options.ts', ['node:crypto', 'node:fs', 'node:path', 'node:tls']],
  ['server/local-ring/node-process.ts', ['node:child_process']],
  ['server/local-ring/probe.ts', ['node:events', 'node:net']],
  ['server/local-ring/main.ts', ['node:fs', 'node:url']],
];

/**
 * Adapters for real I/O. Only `server/launch/launch.ts` and files in the same folder may import
 * them.
 */
const ioAdapters = new Set([
  'base/runtime/system.ts',
  'base/runtime/process-stats.ts',
  'storage/engine/level/level-storage.ts',
  'cluster/transport/tcp-sockets.ts',
  'server/clients/resp-server.ts',
]);

/** Files and folders that may use real clocks, timers or the `process` global. */
const ambientAllowed = [
  'base/runtime/system.ts',
  'base/runtime/process-stats.ts',
  'storage/engine/level/level-storage.ts',
  'storage/engine/level/disk-files.ts',
  'server/clients/',
  'server/console/browser/',
  'base/runtime/log-file.ts',
  'server/launch/',
  'server/cli/',
  'cli.ts',
  'program.ts',
  'main.ts',
  'server/local-ring/node-process.ts',
  'server/local-ring/main.ts',
];

const ambient =
  /\b(Date\.now|new Date|Math\.random|setTimeout|setInterval|setImmediate|performance\.|process\.|queueMicrotask|console\.)/;

const pure =
  /^(base(?!\/runtime)|redis|model\/(causal|counters|ring|strings))\/|(peer-frames|local-health|rumour-queue|suspicion-timeout|paxos|-quorum-tracker|-core)\.ts$/;
/** Exempt from the purity check, because base/maybe-promise.ts bridges promises and synchronous values. */
const promiseAllowed = new Set(['base/maybe-promise.ts']);

function layerOf(path: string): number {
  if (!path.includes('/')) return areas.length;
  const layer = areas.findIndex((area) => path.startsWith(`${area}/`));
  if (layer < 0) throw new Error(`${path} belongs to no area`);
  return layer;
}

/** Returns the import cycles, type imports included, between the groups that `groupOf` forms. */
function findCycles(all: readonly Source[], groupOf = (path: string) => path): string[] {
  const edges = new Map<string, Set<string>>();
  for (const { path, text } of all) {
    const targets = edges.get(groupOf(path)) ?? new Set();
    for (const target of importsOf(text).filter((name) => name.startsWith('.'))) {
      targets.add(groupOf(posix.join(posix.dirname(path), target)));
    }
    targets.delete(groupOf(path));
    edges.set(groupOf(path), targets);
  }
  const visited = new Set<string>();
  const visit = (group: string, trail: readonly string[]): string[] => {
    if (trail.includes(group)) return [[...trail.slice(trail.indexOf(group)), group].join(' -> ')];
    if (visited.has(group)) return [];
    visited.add(group);
    return [...(edges.get(group) ?? [])].flatMap((next) => visit(next, [...trail, group]));
  };
  return [...edges.keys()].flatMap((group) => visit(group, []));
}

function importsOf(text: string): string[] {
  return [...text.matchAll(/^(?:import|export)\b[^'"]*?from '([^']+)'/gm)].map((m) => m[1] ?? '');
}

function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, '').replaceAll(/(^|\s)\/\/.*$/gm, '');
}

function findImportViolations({ path, text }: Source): string[] {
  return importsOf(text).flatMap((target) => {
    if (!target.startsWith('.')) {
      const allowed = allowedPackages.some(
        ([location, names]) =>
          (path === location || path.startsWith(`${location}/`)) && names.includes(target),
      );
      return allowed ? [] : [`${path} must not import the package ${target}`];
    }
    const to = posix.normalize(posix.join(posix.dirname(path), target));
    const sameFolder = path.includes('/') && posix.dirname(to) === posix.dirname(path);
    if (ioAdapters.has(to) && path !== 'server/launch/launch.ts' && !sameFolder) {
      return [`${path} must not import the I/O adapter ${to}`];
    }
    return layerOf(to) <= layerOf(path) ? [] : [`${path} must not import ${to}`];
  });
}

/** scripts/bundle.sh explains why these slow down the server. */
function findLazyImports({ path, text }: Source): string[] {
  const found = /\bimport\(\s*'(\.[^']*)'/.exec(withoutComments(text));
  return found ? [`${path} must import ${found[1]} statically`] : [];
}

function findGlobalUses({ path, text }: Source): string[] {
  if (ambientAllowed.some((location) => path === location || path.startsWith(location))) return [];
  const found = ambient.exec(withoutComments(text));
  return found ? [`${path} uses the global ${found[0]}`] : [];
}

function findPurityViolations({ path, text }: Source): string[] {
  if (!pure.test(path) || promiseAllowed.has(path)) return [];
  const found = /\b(async|await|Promise)\b/.exec(withoutComments(text));
  return found ? [`${path} must stay synchronous but uses ${found[0]}`] : [];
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

/** Reports comments that refer to a nonexistent file, by either name or path. */
function findStaleFileReferences({ path, text }: Source): string[] {
  const comments = text.match(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/.*$/gm) ?? [];
  const names = comments.join('\n').match(/(?<![\w./-])[\w/-]*\w\.ts\b/g) ?? [];
  return names
    .filter((name) => !files.some((file) => file.endsWith(`/${name}`)))
    .map((name) => `${path} refers to ${name}, which does not exist`);
}

describe('the structure of lib', () => {
  it('never imports from a higher area, and imports packages only where they are allowed', () => {
    expect(sources.flatMap(findImportViolations)).to.deep.equal([]);
  });

  it('never loads its own modules lazily', () => {
    expect(sources.flatMap(findLazyImports)).to.deep.equal([]);
  });

  it('uses global clocks, timers, randomness and process state only in I/O adapters', () => {
    expect(sources.flatMap(findGlobalUses)).to.deep.equal([]);
  });

  it('uses no promises in pure modules', () => {
    expect(sources.flatMap(findPurityViolations)).to.deep.equal([]);
  });

  it('has no import cycles between files, type imports included', () => {
    expect(findCycles(sources)).to.deep.equal([]);
  });

  it('has no import cycles between folders', () => {
    expect(findCycles(sources, posix.dirname)).to.deep.equal([]);
  });

  it('detects cycles of type imports between files and between folders', () => {
    const a = { path: 'x/a.ts', text: "import type { B } from '../y/b.ts';" };
    const b = { path: 'y/b.ts', text: "import type { A } from '../x/a.ts';" };
    const c = { ...b, path: 'y/c.ts' };
    expect(findCycles([a, b])).to.deep.equal(['x/a.ts -> y/b.ts -> x/a.ts']);
    expect(findCycles([a, c])).to.deep.equal([]);
    expect(findCycles([a, c], posix.dirname)).to.deep.equal(['x -> y -> x']);
  });

  it('has no comments that refer to missing files', () => {
    expect(sources.flatMap(findStaleFileReferences)).to.deep.equal([]);
  });

  const sampleViolations: readonly (readonly [string, Source, (source: Source) => string[]])[] = [
    [
      'an upward import',
      { path: 'model/a.ts', text: "import { x } from '../storage/b.ts';" },
      findImportViolations,
    ],
    [
      'node:crypto in ring',
      { path: 'model/ring/a.ts', text: "import { x } from 'node:crypto';" },
      findImportViolations,
    ],
    [
      'an import of an I/O adapter in node.ts',
      {
        path: 'server/node/node.ts',
        text: "import { x } from '../../storage/engine/level/level-storage.ts';",
      },
      findImportViolations,
    ],
    [
      'a lazy import of a module in lib',
      { path: 'server/a.ts', text: "const { x } = await import('./b.ts');" },
      findLazyImports,
    ],
    [
      'a direct call to Math.random',
      { path: 'replica/a.ts', text: 'const x = Math.random();' },
      findGlobalUses,
    ],
    [
      'an async function in a pure module',
      {
        path: 'replication/quorum/read-quorum-tracker.ts',
        text: 'async function get() {}',
      },
      findPurityViolations,
    ],
    [
      'a comment that refers to a missing file',
      { path: 'base/a.ts', text: '/** As in storage/gone.ts and base/maybe-promise.ts. */' },
      findStaleFileReferences,
    ],
  ];
  for (const [name, source, check] of sampleViolations) {
    it(`detects ${name}`, () => {
      expect(check(source)).to.have.length(1);
    });
  }
});

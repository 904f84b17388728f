/**
 * Runs the built `dist/main.js` or a real redis-server as a child process on 127.0.0.1, each with
 * its own port and directory. No child outlives the tests: Mocha hooks stop them, and any survivors
 * are killed when the test process exits.
 */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { reservePorts } from './ports.ts';
import { root } from './root.ts';

/**
 * REDYNAMO_ENTRY selects another build. The fault suite uses it to run deliberately broken builds.
 */
const entry = process.env['REDYNAMO_ENTRY'] ?? join(root, 'dist', 'main.js');
const startTimeoutMs = 60_000;
const alive = new Set<ChildProcess>();
const directories = new Set<string>();
process.on('exit', () => {
  for (const child of alive) child.kill('SIGKILL');
  removeDirectories();
});

/** Kills all remaining child processes and returns their command lines. */
export function killAll(): string[] {
  const left = [...alive];
  for (const child of left) child.kill('SIGKILL');
  return left.map(({ spawnargs }) => spawnargs.join(' '));
}

/** Deletes every temporary directory created so far. */
export function removeDirectories(): void {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true });
  directories.clear();
}

/** Exit status and output of a process. If a signal killed it, `code` is the signal name. */
export interface ExitResult {
  readonly code: number | NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** A child process and its captured output. */
export class Child {
  readonly process: ChildProcess;
  readonly exited: Promise<ExitResult>;
  stdout = '';
  stderr = '';

  constructor(command: string, args: readonly string[], input?: string | Buffer) {
    const child = spawn(command, args, { stdio: 'pipe' });
    this.process = child;
    alive.add(child);
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      this.stdout += text;
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text;
    });
    child.stdin.on('error', () => {});
    child.stdin.end(input);
    this.exited = new Promise((resolve) => {
      child.on('error', (error) => resolve(this.#exit(error.name)));
      child.on('close', (code, signal) => resolve(this.#exit(code ?? signal)));
    });
  }

  /** Waits for stdout to match `pattern` and returns the match. Kills the process on timeout. */
  waitForOutput(pattern: RegExp, timeoutMs = startTimeoutMs): Promise<RegExpExecArray> {
    return new Promise((resolve, reject) => {
      const checkOutput = (): void => {
        const match = pattern.exec(this.stdout);
        if (match === null) return;
        cleanUp();
        resolve(match);
      };
      const fail = (reason: string): void => {
        cleanUp();
        this.process.kill('SIGKILL');
        reject(
          new Error(`${reason} before the output matched ${pattern}\n${this.stdout}${this.stderr}`),
        );
      };
      const timer = setTimeout(() => fail('timed out'), timeoutMs);
      const cleanUp = (): void => {
        clearTimeout(timer);
        this.process.stdout?.off('data', checkOutput);
      };
      this.process.stdout?.on('data', checkOutput);
      void this.exited.then(({ code }) => fail(`the process exited (${code})`));
      checkOutput();
    });
  }

  kill(signal: NodeJS.Signals): Promise<ExitResult> {
    this.process.kill(signal);
    return this.exited;
  }

  #exit(code: ExitResult['code'] | string): ExitResult {
    alive.delete(this.process);
    const known = typeof code === 'string' && !code.startsWith('SIG') ? null : code;
    return { code: known as ExitResult['code'], stdout: this.stdout, stderr: this.stderr };
  }
}

/** Runs a program and waits for it to exit. */
export function run(
  command: string,
  args: readonly string[],
  input?: string | Buffer,
): Promise<ExitResult> {
  return new Child(command, args, input).exited;
}

/**
 * Spawns `redynamo ...args`. `prefix` is an optional wrapper command such as `env` or `ip netns
 * exec`.
 */
export function spawnRedynamo(
  args: readonly string[],
  prefix: readonly string[] = [],
  program: string = entry,
  input?: string,
): Child {
  const [command = '', ...rest] = [...prefix, process.execPath, program, ...args];
  return new Child(command, rest, input);
}

/** Runs `redynamo ...args` and waits for it to exit. */
export function runRedynamo(...args: readonly string[]): Promise<ExitResult> {
  return spawnRedynamo(args).exited;
}

/** Creates a directory that is deleted when the test process exits. */
export function createTempDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'redynamo-spec-'));
  directories.add(directory);
  return directory;
}

/**
 * A server process of the current build. `dir` survives kills and restarts until `remove` is
 * called.
 */
export class ServerProcess {
  readonly dir: string;
  #child: Child;
  #port: number;
  #args: readonly string[];

  static start(...args: readonly string[]): Promise<ServerProcess> {
    return ServerProcess.#launch('', args);
  }

  static startWithConf(file: string, ...args: readonly string[]): Promise<ServerProcess> {
    return ServerProcess.#launch(file, args);
  }

  static async #launch(conf: string, args: readonly string[]): Promise<ServerProcess> {
    const dir = createTempDirectory();
    const line = conf === '' ? args : [conf, ...args];
    const { child, port } = await launch(dir, line);
    return new ServerProcess(dir, child, port, line);
  }

  private constructor(dir: string, child: Child, port: number, args: readonly string[]) {
    this.dir = dir;
    this.#child = child;
    this.#port = port;
    this.#args = args;
  }

  get port(): number {
    return this.#port;
  }

  get pid(): number {
    return this.#child.process.pid ?? 0;
  }

  get child(): Child {
    return this.#child;
  }

  kill(signal: NodeJS.Signals): Promise<ExitResult> {
    return this.#child.kill(signal);
  }

  /** Shuts the server down cleanly. */
  stop(): Promise<ExitResult> {
    return this.kill('SIGTERM');
  }

  /**
   * Restarts the stopped server on a new port. If `args` are given, they replace the previous
   * arguments.
   */
  async restart(...args: readonly string[]): Promise<void> {
    if (args.length > 0) this.#args = args;
    const { child, port } = await launch(this.dir, this.#args);
    this.#child = child;
    this.#port = port;
  }

  /** Kills the server and deletes its directory. */
  async remove(): Promise<void> {
    await this.kill('SIGKILL');
    rmSync(this.dir, { recursive: true, force: true });
  }
}

async function launch(
  dir: string,
  args: readonly string[],
): Promise<{ child: Child; port: number }> {
  const base = ['--port', '0', '--bind', '127.0.0.1', '--dir', dir];
  const child = spawnRedynamo([...args, ...base]);
  const [, port] = await child.waitForOutput(
    /"port":(\d+)[^\n]*"msg":"ready to accept connections"/,
  );
  return { child, port: Number(port) };
}

/** All but the system's Redis 7.0 are installed by `scripts/install-references.sh`. */
const references = {
  'redis-server': 'redis-server',
  'redis-7.4': join(root, '.references/redis-7.4/bin/redis-server'),
  'redis-8': join(root, '.references/redis-8/bin/redis-server'),
  'valkey-9': join(root, '.references/valkey-9/bin/valkey-server'),
  'redis-py': join(root, '.references/redis-py/bin/python'),
};
export type Reference = keyof typeof references;

export function referenceProgram(reference: Reference): string {
  return references[reference];
}

/** A Redis or Valkey process with persistence disabled. */
export class RealRedis {
  readonly port: number;
  readonly child: Child;
  readonly #dir: string;

  static start(...args: readonly string[]): Promise<RealRedis> {
    return RealRedis.startReference('redis-server', ...args);
  }

  static async startReference(
    reference: Reference,
    ...args: readonly string[]
  ): Promise<RealRedis> {
    const dir = createTempDirectory();
    const port = await reservePorts(1);
    const child = new Child(referenceProgram(reference), [
      ...['--port', String(port), '--bind', '127.0.0.1', '--dir', dir],
      ...['--save', '', '--appendonly', 'no', '--enable-debug-command', 'yes', ...args],
    ]);
    await child.waitForOutput(/Ready to accept connections/);
    return new RealRedis(port, child, dir);
  }

  private constructor(port: number, child: Child, dir: string) {
    this.port = port;
    this.child = child;
    this.#dir = dir;
  }

  get pid(): number {
    return this.child.process.pid ?? 0;
  }

  async remove(): Promise<void> {
    await this.child.kill('SIGKILL');
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

interface Removable {
  remove(): Promise<void>;
}

/** Starts one process that all tests in the enclosing `describe` share. */
function useProcess<T extends Removable>(start: () => Promise<T>): () => T {
  let started: T | undefined;
  before(async () => {
    started = await start();
  });
  after(() => started?.remove());
  return () => {
    if (started === undefined)
      throw new Error('the server is only available while tests are running');
    return started;
  };
}

/** Starts a Redynamo server for the tests in the enclosing `describe`. */
export function useServer(...args: readonly string[]): () => ServerProcess {
  return useProcess(() => ServerProcess.start(...args));
}

/** Starts a redis-server for the tests in the enclosing `describe`. */
export function useRedis(...args: readonly string[]): () => RealRedis {
  return useProcess(() => RealRedis.start(...args));
}

export function useReference(reference: Reference, ...args: readonly string[]): () => RealRedis {
  return useProcess(() => RealRedis.startReference(reference, ...args));
}

const probes: { readonly [tool: string]: readonly [string, ...string[]] } = {
  'redis-cli': ['redis-cli', '--version'],
  ...Object.fromEntries(
    Object.entries(references).map(([name, path]) => [name, [path, '--version']]),
  ),
  seaweedfs: [join(root, '.references/seaweedfs/bin/weed'), 'version'],
  'redis-benchmark': ['redis-benchmark', '--version'],
  'python3-redis': ['/usr/bin/python3', '-c', 'import redis'],
  'php-redis': ['php', '-r', 'require "Predis/Autoloader.php"; new Redis();'],
  ip: ['ip', '-V'],
  openssl: ['openssl', 'version'],
  promtool: ['promtool', '--version'],
  chromium: ['chromium', '--version'],
  prlimit: ['prlimit', '--version'],
  'mkfs.ext4': ['mkfs.ext4', '-V'],
};

export function isInstalled(tool: string): boolean {
  const [command, ...args] = probes[tool] ?? [tool];
  return spawnSync(command, args, { stdio: 'ignore' }).status === 0;
}

/** Like `describe`, but reports the suite as skipped if `tool` is not installed. */
export function describeIfInstalled(tool: string, title: string, body: () => void): void {
  if (isInstalled(tool)) describe(title, body);
  else describe(title, () => void it(`skipped: ${tool} is not installed`));
}

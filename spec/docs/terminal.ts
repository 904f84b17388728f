/**
 * Runs the manual's commands in a temporary directory that looks like a built clone. The directory
 * has no compiler, so the npm scripts use the existing build and install nothing. The documented
 * ports are replaced by free ones.
 */

import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { root } from '../support/root.ts';
import { Child, createTempDirectory } from '../support/server-process.ts';

const documentedPorts = ['6379', '6380', '7000', '7001', '7002', '7003'];
const startsServer = /^(npm start|npm run cluster|(redynamo|redis-server|node) .*--port)/;

export class Terminal {
  readonly #dir = createTempDirectory();
  readonly #firstPort: number;
  readonly #children: Child[] = [];
  #latestServer: Child | undefined;

  static async open(): Promise<Terminal> {
    return new Terminal(await reservePorts(documentedPorts.length));
  }

  private constructor(firstPort: number) {
    this.#firstPort = firstPort;
    const link = (target: string, name = target): void =>
      symlinkSync(join(root, target), join(this.#dir, name));
    for (const name of ['bin', 'node_modules']) mkdirSync(join(this.#dir, name));
    for (const name of ['dist', 'scripts', 'node_modules/ioredis', 'node_modules/redis'])
      link(name);
    link('dist/main.js', 'bin/redynamo');
    this.write('package.json', readFileSync(join(root, 'package.json'), 'utf8'));
    this.write('variables', '');
    this.write(
      'profile',
      `set -a -e -o pipefail
      PATH=$PWD/bin:$PATH npm_config_offline=true npm_config_update_notifier=false
      unset FORCE_COLOR
      redis-cli() { command redis-cli -p 6379 "$@"; }
      . ./variables`,
    );
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.#dir, name), this.#withFreePorts(text));
  }

  /** Returns the command's output. A server is left running once it is ready. */
  async run(command: string): Promise<string> {
    if (startsServer.test(command)) return this.#startServer(command);
    if (/^kill -9 \d+$/.test(command)) return this.#killFirstNode();
    // The manual shows replies as redis-cli formats them for a terminal.
    const formatted = command.replace(/(?<=^|\| )redis-cli (?!.*\|)/, 'redis-cli --no-raw ');
    // Each command gets a new shell, so an assignment is saved for the following commands.
    const variable = /^(\w+)=/.exec(command)?.[1];
    const save = variable === undefined ? '' : `; declare -p ${variable} >>variables`;
    const { code, stdout, stderr } = await this.#spawn(formatted + save).exited;
    expect(code, `${command}\n${stdout}${stderr}`).to.equal(0);
    if (command.endsWith(' SHUTDOWN')) await this.#latestServer?.exited;
    return stdout.trimEnd();
  }

  /** Runs a program given as source text and returns its output. */
  async runProgram(interpreter: string, file: string, source: string): Promise<string> {
    this.write(file, source);
    const { code, stdout, stderr } = await this.#spawn(`exec ${interpreter} ${file}`).exited;
    expect(code, `${stdout}${stderr}`).to.equal(0);
    return stdout.trimEnd();
  }

  async close(): Promise<void> {
    await Promise.all(this.#children.map((child) => child.kill('SIGTERM')));
  }

  async #startServer(command: string): Promise<string> {
    const isRing = command.startsWith('npm run cluster');
    const server = this.#spawn(`exec ${command}${isRing ? ' --port 7001' : ''}`);
    this.#latestServer = server;
    await server.waitForOutput(
      isRing ? /^ready: ring of[\s\S]* seeds /m : /ready to accept connections/i,
    );
    return server.stdout;
  }

  /** The process ID in the manual stands for n1 of the ring that was just started. */
  async #killFirstNode(): Promise<string> {
    const ring = this.#latestServer;
    const pid = ring?.stdout.match(/^ +n1 +pid (\d+)/m)?.[1];
    if (ring === undefined || pid === undefined) throw new Error('no ring is running');
    process.kill(Number(pid), 'SIGKILL');
    await ring.waitForOutput(/^n1 .*SIGKILL/m);
    return '';
  }

  #spawn(command: string): Child {
    const script = `cd "$0" || exit; . ./profile; ${this.#withFreePorts(command)}`;
    const child = new Child('bash', ['--norc', '-c', script, this.#dir]);
    this.#children.push(child);
    return child;
  }

  #withFreePorts(text: string): string {
    const ports = new RegExp(`\\b(${documentedPorts.join('|')})\\b`, 'g');
    return text.replace(ports, (port) => String(this.#firstPort + documentedPorts.indexOf(port)));
  }
}

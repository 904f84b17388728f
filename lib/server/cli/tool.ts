/** The interface between the tool's framework and its commands. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { Connection } from './connection.ts';
import { type Endpoint, resolveEndpoint } from './endpoint.ts';
import { type Outcome, ToolError } from './errors.ts';
import { defaultReplyTimeoutSeconds, type Environment, type GlobalFlags } from './options.ts';
import type { Terminal } from './terminal.ts';

export interface ToolResult {
  readonly json: object;
  readonly lines: readonly string[];
  /** Determines the exit code. Defaults to `ok`. */
  readonly outcome?: Outcome;
}

/** Makes a commander action from a handler, which receives the operands and then the options. */
export type MakeAction = <Args extends unknown[]>(
  handler: (tool: Tool, ...args: Args) => Promise<ToolResult>,
  defaults?: Pick<GlobalFlags, 'timeout' | 'replyTimeout'>,
) => (...args: Args) => Promise<void>;

/** Adds a command to the program. */
export type ToolCommand = (program: Command, action: MakeAction) => void;

/** A cleanup may have to wait for a server that no longer answers. */
const maxCleanupMs = 5000;

/** The services and resources of one running command. */
export class Tool {
  readonly terminal: Terminal;
  readonly env: Environment;
  /** The node that the connection options name. */
  readonly endpoint: Endpoint;
  readonly replyTimeoutMs: number;
  /** Added to the message if the command times out or is interrupted. */
  unfinished = '';
  readonly #ended = new AbortController();
  readonly #cleanups: (() => unknown)[] = [];

  constructor(terminal: Terminal, flags: GlobalFlags, env: Environment) {
    this.terminal = terminal;
    this.env = env;
    this.endpoint = resolveEndpoint(flags, env['REDISCLI_AUTH']);
    this.replyTimeoutMs = 1000 * (flags.replyTimeout ?? defaultReplyTimeoutSeconds);
  }

  /** Opens a connection that is closed when the command ends. */
  async connect(endpoint: Endpoint = this.endpoint): Promise<Connection> {
    const connection = await Connection.open(endpoint, this.replyTimeoutMs);
    this.onEnd(() => connection.close());
    return connection;
  }

  /** Connects to the node, and checks that it runs Redynamo. */
  async connectToRing(): Promise<Connection> {
    const connection = await this.connect();
    if ((await connection.info('server')).has('redynamo_version')) return connection;
    throw new ToolError(`${connection.address} is not a Redynamo node; check -h and -p`);
  }

  /** Shows what a polling loop waits for, now and after a timeout. */
  waitingFor(reason: string): void {
    this.unfinished = reason;
    this.terminal.waiting(reason);
  }

  /** Rejects if the command has ended, which stops polling loops. */
  sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.#ended.signal });
  }

  /** Runs a cleanup after success, failure, a timeout or a signal. It may return a promise. */
  onEnd(cleanup: () => unknown): void {
    if (this.#ended.signal.aborted) cleanup();
    else this.#cleanups.push(cleanup);
  }

  async end(): Promise<void> {
    this.#ended.abort();
    const cleanups = this.#cleanups.splice(0).reverse();
    const finished = Promise.allSettled(cleanups.map((cleanup) => cleanup()));
    await Promise.race([finished, sleep(maxCleanupMs, undefined, { ref: false })]);
  }
}

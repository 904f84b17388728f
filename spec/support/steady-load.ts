/**
 * A closed-loop workload that keeps running through failures. Each connection sends one command at
 * a time at a fixed interval and records the outcome. SET writes each key once, with a value
 * derived from the key, so the expected final state is exactly the set of acknowledged writes. A
 * key whose write had an uncertain outcome is not used again.
 */
export type LoadCommand = 'SET' | 'GET' | 'INCR' | 'DEL' | 'DYN.PUT';

/** The client methods that the workload needs. Both standalone and cluster clients provide them. */
export interface WorkloadClient {
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<string | null>;
  del(key: string): Promise<number>;
  incr(key: string): Promise<number>;
  call(command: string, ...args: string[]): Promise<unknown>;
  disconnect(): void;
}

export interface RequestSample {
  readonly command: LoadCommand;
  /** Index of the node that the client is connected to. */
  readonly node: number;
  /** Send time, in milliseconds since the workload started. */
  readonly atMs: number;
  readonly ms: number;
  /** The error prefix, or an empty string on success. */
  readonly error: string;
}

export interface LoadOptions {
  /** Key prefix. Workloads that share a ring must use different prefixes. */
  readonly name?: string;
  readonly connections: number;
  /** Interval between commands on one connection. A slower reply delays the next command. */
  readonly everyMs: number;
  /** Commands to pick from uniformly at random. */
  readonly commands: readonly LoadCommand[];
}

/** A typical application value size. */
const valueBytes = 200;

/** Error prefixes that guarantee that the write was not applied. */
export const rejectionPrefixes: ReadonlySet<string> = new Set([
  ...['UNAVAILABLE', 'CLUSTERDOWN', 'MISCONF', 'TOOMANYSIBLINGS', 'ERR', 'BUSY'],
]);

export function valueForKey(key: string): string {
  return `value of ${key}`.padEnd(valueBytes, '.');
}

export class SteadyLoad {
  readonly samples: RequestSample[] = [];
  /** Replies that are inconsistent with every possible order of the writes. */
  readonly wrongReplies: string[] = [];
  readonly #clients: readonly LoadClient[];
  readonly #options: LoadOptions;
  readonly #startMs = performance.now();
  #isStopped = false;
  #workers: Promise<unknown> = Promise.resolve();

  constructor(nodes: readonly { connect(): WorkloadClient }[], options: LoadOptions) {
    this.#options = options;
    this.#clients = Array.from({ length: options.connections }, (_, index) => {
      const node = index % nodes.length;
      const connection = nodes[node]?.connect();
      if (connection === undefined) throw new Error('the workload needs at least one node');
      return new LoadClient(`${options.name ?? 'c'}${index}`, node, connection, this.wrongReplies);
    });
  }

  get nowMs(): number {
    return performance.now() - this.#startMs;
  }

  /** Keys whose DEL was acknowledged. */
  get deleted(): string[] {
    return this.#clients.flatMap(({ deleted }) => deleted);
  }

  /** Keys whose SET was acknowledged and for which no DEL was sent. */
  get acknowledged(): string[] {
    return this.#clients.flatMap(({ keys }) => keys);
  }

  get counters(): readonly {
    readonly key: string;
    readonly least: number;
    readonly most: number;
  }[] {
    return this.#clients.map(({ counter }) => counter);
  }

  start(): this {
    this.#workers = Promise.all(this.#clients.map((client) => this.#work(client)));
    return this;
  }

  /** Stops sending, waits for the outstanding replies and disconnects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#workers;
    for (const { connection } of this.#clients) connection.disconnect();
  }

  async #work(client: LoadClient): Promise<void> {
    const { commands, everyMs } = this.#options;
    while (!this.#isStopped) {
      const command = commands[Math.floor(Math.random() * commands.length)] ?? 'GET';
      const atMs = this.nowMs;
      const error = await client.run(command);
      const ms = this.nowMs - atMs;
      this.samples.push({ command, node: client.node, atMs, ms, error });
      if (ms < everyMs) await new Promise((resolve) => setTimeout(resolve, everyMs - ms));
    }
  }
}

class LoadClient {
  readonly node: number;
  readonly connection: WorkloadClient;
  readonly keys: string[] = [];
  readonly deleted: string[] = [];
  readonly counter: { readonly key: string; least: number; most: number };
  readonly #name: string;
  readonly #wrongReplies: string[];
  #written = 0;
  #context = '';

  constructor(name: string, node: number, connection: WorkloadClient, wrongReplies: string[]) {
    this.#name = name;
    this.node = node;
    this.connection = connection;
    this.counter = { key: `${name}:counter`, least: 0, most: 0 };
    this.#wrongReplies = wrongReplies;
  }

  /** Runs one command and returns its error prefix, or an empty string on success. */
  async run(command: LoadCommand): Promise<string> {
    try {
      await this.#send(command);
      return '';
    } catch (error) {
      return errorPrefix(error);
    }
  }

  async #send(command: LoadCommand): Promise<void> {
    switch (command) {
      case 'SET':
        return this.#set();
      case 'GET':
        return this.#get();
      case 'INCR':
        return this.#increment();
      case 'DEL':
        return this.#delete();
      case 'DYN.PUT':
        return this.#put();
      default:
        command satisfies never;
    }
  }

  async #set(): Promise<void> {
    this.#written += 1;
    const key = `${this.#name}:${this.#written}`;
    await this.connection.set(key, valueForKey(key));
    this.keys.push(key);
  }

  async #get(): Promise<void> {
    const key = this.keys[Math.floor(Math.random() * this.keys.length)];
    if (key === undefined) return;
    const found = await this.connection.get(key);
    if (found !== valueForKey(key)) this.#wrongReplies.push(`GET ${key} answered ${found}`);
  }

  async #delete(): Promise<void> {
    const key = this.keys.shift();
    if (key === undefined) return;
    await this.connection.del(key);
    this.deleted.push(key);
    const found = await this.connection.get(key);
    if (found !== null) this.#wrongReplies.push(`GET ${key} answered ${found} after DEL`);
  }

  /** Writes with the context of the previous write, so that siblings do not accumulate. */
  async #put(): Promise<void> {
    const key = `${this.#name}:dyn`;
    this.#context = String(await this.connection.call('DYN.PUT', key, this.#context, 'x'));
  }

  async #increment(): Promise<void> {
    this.counter.most += 1;
    try {
      const found = await this.connection.incr(this.counter.key);
      this.counter.least += 1;
      const { least, most } = this.counter;
      if (found < least || found > most) {
        this.#wrongReplies.push(`INCR answered ${found}, not ${least}..${most}`);
      }
    } catch (error) {
      if (rejectionPrefixes.has(errorPrefix(error))) this.counter.most -= 1;
      throw error;
    }
  }
}

/** Returns the prefix of an error reply, such as UNCERTAIN, or CONNECTION if the error has none. */
export function errorPrefix(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return /^([A-Z]+) /.exec(text)?.[1] ?? 'CONNECTION';
}

/** Returns the latency in milliseconds at the given quantile (0 to 1). */
export function percentile(samples: readonly RequestSample[], quantile: number): number {
  const sorted = samples.map(({ ms }) => ms).sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length * quantile)] ?? 0;
}

export function maxLatencyMs(samples: readonly RequestSample[]): number {
  return samples.reduce((worst, { ms }) => Math.max(worst, ms), 0);
}

/** Counts the failures by command and error prefix, as lines such as `SET UNCERTAIN x 3`. */
export function summarizeErrors(samples: readonly RequestSample[]): string[] {
  const counts = new Map<string, number>();
  for (const { command, error } of samples) {
    if (error === '') continue;
    const name = `${command} ${error}`;
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return [...counts].map(([name, count]) => `${name} x ${count}`);
}

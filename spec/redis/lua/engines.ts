/**
 * Helpers for differential tests of the Lua engine. A script runs on redis-server and on our engine
 * with a few stub commands, and the encoded replies are compared.
 */
import { RedisError } from '../../../lib/base/errors.ts';
import type { CommandReply, ScriptReply, ScriptRun } from '../../../lib/redis/lua/host.ts';
import { compileScript } from '../../../lib/redis/lua/script.ts';
import { ErrorReply, ok, type Reply } from '../../../lib/redis/resp/reply.ts';
import { OutputPages, type Protocol, ReplyWriter } from '../../../lib/redis/resp/resp-writer.ts';
import { encodeRequest, RawClient } from '../../support/raw-client.ts';
import { RealRedis } from '../../support/server-process.ts';

export interface ScriptInputs {
  readonly keys: readonly string[];
  readonly argv: readonly string[];
}

const defaultInputs: ScriptInputs = { keys: ['k'], argv: ['a', '10'] };
const pong = '+PONG\r\n';

function latin1(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

/** Runs scripts on redis-server, flushing the database before each one. */
export class RedisEngine {
  readonly #redis: RealRedis;
  readonly #client: RawClient;

  static async start(protocol: Protocol = 2): Promise<RedisEngine> {
    const redis = await RealRedis.start();
    const client = await RawClient.connect(redis.port, { undecoded: true });
    const engine = new RedisEngine(redis, client);
    if (protocol === 3) await engine.command('HELLO', 3);
    return engine;
  }

  private constructor(redis: RealRedis, client: RawClient) {
    this.#redis = redis;
    this.#client = client;
  }

  /** Sends a command and returns the raw RESP reply. */
  async command(...args: readonly (string | number | Buffer)[]): Promise<string> {
    this.#client.send(Buffer.concat([encodeRequest(...args), encodeRequest('PING')]));
    const bytes = await this.#client.receiveUntil(pong);
    return bytes.toString('latin1').slice(0, -pong.length);
  }

  async run(source: string, { keys, argv }: ScriptInputs = defaultInputs): Promise<string> {
    await this.command('FLUSHALL');
    const args = [...keys, ...argv].map(latin1);
    return this.command('EVAL', latin1(source), keys.length, ...args);
  }

  async remove(): Promise<void> {
    await this.#client.close();
    await this.#redis.remove();
  }
}

/** CPU time limit for a script. */
const timeMs = 2000;

export function encodeResp(reply: Reply, protocol: Protocol): string {
  const writer = new ReplyWriter(new OutputPages());
  writer.write(reply, protocol);
  return Buffer.concat(writer.take()).toString('latin1');
}

/** Returns a limit check that throws once the given CPU time has been used. */
export function cpuLimitCheck(milliseconds: number): () => void {
  const before = process.cpuUsage();
  return () => {
    if (process.cpuUsage(before).user > milliseconds * 1000)
      throw new Error('the script exceeded its CPU time limit');
  };
}

/** Stubs GET, SET, INCR, DEL and ECHO on a private in-memory database. */
export function stubCommands(): ScriptRun['call'] {
  const data = new Map<string, string>();
  const commands: ReadonlyMap<
    string,
    readonly [args: number, run: (key: string, value: string) => CommandReply]
  > = new Map([
    ['get', [1, (key) => (data.has(key) ? latin1(data.get(key) ?? '') : null)]],
    ['echo', [1, (text) => latin1(text)]],
    ['del', [1, (key) => Number(data.delete(key))]],
    [
      'set',
      [
        2,
        (key, value) => {
          data.set(key, value);
          return ok;
        },
      ],
    ],
    [
      'incr',
      [
        1,
        (key) => {
          const value = Number(data.get(key) ?? 0) + 1;
          if (Number.isNaN(value)) {
            return new ErrorReply('ERR value is not an integer or out of range');
          }
          data.set(key, `${value}`);
          return value;
        },
      ],
    ],
  ]);
  return (args) => {
    const [name = '', key = '', value = ''] = args.map((arg) => arg.toString('latin1'));
    const command = commands.get(name.toLowerCase());
    if (command === undefined)
      return new ErrorReply('ERR Unknown Redis command called from script');
    const [count, run] = command;
    if (args.length - 1 === count) return run(key, value);
    return new ErrorReply('ERR Wrong number of args calling Redis command from script');
  };
}

export function runLocalScript(source: string, overrides: Partial<ScriptRun> = {}): ScriptReply {
  const { keys, argv } = defaultInputs;
  return compileScript(latin1(source)).run({
    keys: keys.map(latin1),
    argv: argv.map(latin1),
    seed: 0,
    call: stubCommands(),
    checkLimits: cpuLimitCheck(timeMs),
    ...overrides,
  });
}

/** Runs a script on our engine and returns the raw RESP reply. */
export function localScriptReply(
  source: string,
  protocol: Protocol = 2,
  overrides: Partial<ScriptRun> = {},
): string {
  try {
    return encodeResp(runLocalScript(source, overrides), protocol);
  } catch (error) {
    if (error instanceof RedisError) return encodeResp(new ErrorReply(error.message), protocol);
    throw error;
  }
}

/**
 * Removes details that may differ between engines: addresses, the sign of NaN, and the bulk lengths
 * that they affect.
 */
export function normalizeScriptReply(reply: string): string {
  return reply
    .replace(/0x[\da-f]{6,}/g, '0x')
    .replace(/-nan/g, 'nan')
    .replace(/\$\d+/g, '$');
}

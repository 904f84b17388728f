/**
 * A proxy between an application and redis-server that records every script execution: its inputs,
 * the commands it calls with their replies, and its result. Each script is wrapped with a logging
 * replacement for the `redis` library.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { CommandReply } from '../../../lib/redis/lua/host.ts';
import { ErrorReply, SimpleString } from '../../../lib/redis/resp/reply.ts';
import { ProtocolError, RequestReader } from '../../../lib/redis/resp/resp-reader.ts';
import type { Protocol } from '../../../lib/redis/resp/resp-writer.ts';
import { encodeRequest } from '../../support/raw-client.ts';
import { splitFrames } from '../../support/resp-frames.ts';

export interface ScriptRecording {
  readonly source: Buffer;
  readonly keys: readonly Buffer[];
  readonly argv: readonly Buffer[];
  readonly calls: readonly { readonly args: readonly string[]; readonly reply: CommandReply }[];
  readonly protocol: Protocol;
  /** The script's result, as raw RESP. */
  readonly result: string;
}

/** Transforms a server reply into the reply that the application receives. */
type ReplyTransform = (reply: Buffer) => Buffer;

const identity: ReplyTransform = (reply) => reply;

interface Connection {
  protocol: Protocol;
  /** One transform for each outstanding reply. */
  readonly transforms: ReplyTransform[];
  /** Transforms for the commands queued since MULTI. */
  queued: ReplyTransform[] | undefined;
}

/**
 * The wrapper adds no lines before the script, so line numbers are preserved. Numbers are logged at
 * full precision.
 */
const wrapperPrefix =
  'local __log, __redis = {}, redis local function __run(...) local reply = __redis.pcall(...) ' +
  'local args = {...} for i, v in ipairs(args) do if type(v) == "number" then ' +
  'args[i] = string.format("%.17g", v) end end __log[#__log + 1] = {args, reply} return reply end ' +
  'local redis = setmetatable({pcall = __run, call = function(...) local reply = __run(...) ' +
  'if type(reply) == "table" and reply.err then error(reply) end return reply end}, ' +
  '{__index = __redis}) local __answer = (function() ';
const wrapperSuffix =
  '\nend)() if __answer == nil then __answer = false end return {__answer, __log}';

export class ScriptRecorder {
  readonly recordings: ScriptRecording[] = [];
  readonly #server: Server;
  readonly #sources = new Map<string, Buffer>();
  readonly #sockets = new Set<Socket>();

  static async start(redisPort: number): Promise<ScriptRecorder> {
    const recorder = new ScriptRecorder(redisPort);
    recorder.#server.listen(0, '127.0.0.1');
    await once(recorder.#server, 'listening');
    return recorder;
  }

  private constructor(redisPort: number) {
    this.#server = createServer((client) => this.#serve(client, redisPort));
  }

  get port(): number {
    const address = this.#server.address();
    return address !== null && typeof address === 'object' ? address.port : 0;
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
    await once(this.#server, 'close');
  }

  #serve(client: Socket, redisPort: number): void {
    const redis = connect({ port: redisPort, host: '127.0.0.1' });
    const requests = new RequestReader(2 ** 29);
    const connection: Connection = { protocol: 2, transforms: [], queued: undefined };
    let bytes = Buffer.alloc(0);
    for (const [socket, other] of [
      [client, redis],
      [redis, client],
    ] as const) {
      this.#sockets.add(socket);
      socket.on('error', () => {});
      socket.on('close', () => other.destroy());
    }
    client.on('data', (chunk) => {
      requests.push(Buffer.from(chunk));
      for (let request = requests.next(); request; request = requests.next()) {
        if (request instanceof ProtocolError) throw new Error(request.text);
        redis.write(this.#rewriteRequest(request, connection));
      }
    });
    redis.on('data', (chunk: Buffer) => {
      const { frames, rest } = splitFrames(Buffer.concat([bytes, chunk]));
      bytes = Buffer.from(rest);
      for (const frame of frames) {
        client.write((connection.transforms.shift() ?? identity)(frame));
      }
    });
  }

  /** Returns the request to send to the server, and queues a transform for its reply. */
  #rewriteRequest(request: readonly Buffer[], connection: Connection): Buffer {
    const [name, first = Buffer.alloc(0), second] = request;
    const command = `${name}`.toLowerCase();
    if (command === 'hello') connection.protocol = `${first}` === '3' ? 3 : 2;
    if (command === 'script' && `${first}`.toLowerCase() === 'load' && second)
      this.#cacheSource(second);
    if (command === 'eval') this.#cacheSource(first);
    const { protocol, transforms, queued } = connection;
    const digest = command === 'eval' ? sha1(first) : command === 'evalsha' ? `${first}` : '';
    const source = this.#sources.get(digest);
    const transform: ReplyTransform = source
      ? (reply) => this.#record(source, request, reply, protocol)
      : identity;
    if (command === 'exec' && queued) transforms.push((reply) => transformExecReply(reply, queued));
    else transforms.push(queued ? identity : transform);
    queued?.push(transform);
    if (command === 'multi') connection.queued = [];
    if (command === 'exec' || command === 'discard') connection.queued = undefined;
    if (source === undefined) return encodeRequest(...request);
    const logging = Buffer.concat([Buffer.from(wrapperPrefix), source, Buffer.from(wrapperSuffix)]);
    return encodeRequest('EVAL', logging, ...request.slice(2));
  }

  #cacheSource(source: Buffer): void {
    this.#sources.set(sha1(source), Buffer.from(source));
  }

  #record(source: Buffer, request: readonly Buffer[], reply: Buffer, protocol: Protocol): Buffer {
    // The script failed, so its log was not returned.
    if (reply[0] !== 0x2a) return reply;
    const resultEnd = replyEnd(reply, reply.indexOf('\r\n') + 2);
    const result = reply.subarray(reply.indexOf('\r\n') + 2, resultEnd);
    const [log] = decode(reply, resultEnd);
    const count = Number(request[2]);
    this.recordings.push({
      source,
      keys: request.slice(3, 3 + count),
      argv: request.slice(3 + count),
      calls: (log as [CommandReply[], CommandReply][]).map(([args, commandReply]) => ({
        args: args.map(String),
        reply: commandReply,
      })),
      protocol,
      result: result.toString('latin1'),
    });
    return result;
  }
}

/** Applies the queued transforms to the items of an EXEC reply. */
function transformExecReply(reply: Buffer, transforms: readonly ReplyTransform[]): Buffer {
  let at = reply.indexOf('\r\n') + 2;
  const parts = [reply.subarray(0, at)];
  for (const transform of reply[0] === 0x2a ? transforms : []) {
    const end = replyEnd(reply, at);
    parts.push(transform(reply.subarray(at, end)));
    at = end;
  }
  return Buffer.concat(parts);
}

function sha1(source: Buffer): string {
  return createHash('sha1').update(source).digest('hex');
}

function replyEnd(bytes: Buffer, from: number): number {
  return decode(bytes, from)[1];
}

/**
 * Decodes the reply at `from` and returns it with its end offset. Scripts only see RESP2 types and
 * null.
 */
function decode(bytes: Buffer, from: number): [reply: CommandReply, end: number] {
  const lineEnd = bytes.indexOf('\r\n', from);
  const line = bytes.toString('latin1', from + 1, lineEnd);
  const next = lineEnd + 2;
  switch (String.fromCharCode(bytes[from] ?? 0)) {
    case '+':
      return [new SimpleString(line), next];
    case '-':
      return [new ErrorReply(line), next];
    case '_':
      return [null, next];
    case ':':
      return [Number(line), next];
    case '$': {
      const end = next + Number(line);
      return line === '-1' ? [null, next] : [bytes.subarray(next, end), end + 2];
    }
    default: {
      const items: CommandReply[] = [];
      let at = next;
      for (let count = Number(line); count > 0; count -= 1) {
        const [item, end] = decode(bytes, at);
        items.push(item);
        at = end;
      }
      return [items, at];
    }
  }
}

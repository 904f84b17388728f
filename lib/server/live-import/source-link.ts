/**
 * The replica's side of the Redis replication protocol:
 *
 *   > PSYNC id offset
 *   < +CONTINUE [id]            followed by the command stream, or
 *   < +FULLRESYNC id offset     followed by a snapshot and the command stream
 *
 * A snapshot is `$length CRLF bytes` or `$EOF:mark CRLF bytes mark`. Before it, the source sends
 * bare newlines as heartbeats. Neither is valid RESP.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { encodeLossless } from '../../base/lossless-utf8.ts';

/** The connection failed, or the source refused a request or violated the protocol. */
export class SourceError extends Error {}

export interface SourceSocket {
  /** Returns at least one byte. Rejects with a SourceError after a timeout or the end of input. */
  read(timeoutMs: number): Promise<Buffer>;
  write(bytes: Buffer): void;
  close(): void;
}

export interface Credentials {
  /** Empty for the default user. */
  readonly user: string;
  readonly password: string;
}

export interface StreamPosition {
  readonly replicationId: string;
  /** The number of stream bytes before this position. */
  readonly offset: number;
}

const handshakeTimeoutMs = 5000;
/** The Valkey release whose snapshots and commands an import understands. */
const valkeyReplicaVersion = '9.0.0';
const maxHelloLines = 30;
const maxLineBytes = 4096;
const maxShownReplyChars = 300;

export class SourceLink {
  readonly #socket: SourceSocket;
  readonly #timeoutMs: number;
  #unread: Buffer = emptyBytes;

  /** `timeoutMs` is the longest silence allowed after the handshake. */
  constructor(socket: SourceSocket, timeoutMs: number) {
    this.#socket = socket;
    this.#timeoutMs = timeoutMs;
  }

  async handshake(credentials: Credentials): Promise<void> {
    await this.#authenticate(credentials);
    // Old servers reject these capabilities, and work without them.
    const reply = await this.#call('REPLCONF', 'capa', 'eof', 'capa', 'psync2');
    if (!/^(\+|-ERR)/.test(reply)) throw unexpected(reply);
    // Without this, Valkey writes a format that has no expiring fields. Redis rejects it.
    await this.#call('REPLCONF', 'version', valkeyReplicaVersion);
  }

  /**
   * Returns the reply of CLUSTER NODES, or undefined if the source is not in a cluster. It replaces the
   * handshake, and closes the link.
   */
  async listClusterNodes(credentials: Credentials): Promise<string | undefined> {
    try {
      await this.#authenticate(credentials);
      const reply = await this.#call('CLUSTER', 'NODES');
      if (reply.startsWith('$')) return await this.#readBulk(reply);
      if (/^(\+|-ERR)/.test(reply)) return undefined;
      if (!reply.startsWith('-NOPERM')) throw unexpected(reply);
      if (!(await this.#isInCluster())) return undefined;
      throw new SourceError('the source is a cluster, so its user needs +cluster|nodes');
    } finally {
      this.close();
    }
  }

  /** Every user may run HELLO. This reads only the start of its reply. */
  async #isInCluster(): Promise<boolean> {
    let line = await this.#call('HELLO', '2');
    for (let left = maxHelloLines; left > 0 && !line.startsWith('-'); left -= 1) {
      if (/^(cluster|standalone|sentinel)$/.test(line)) break;
      line = await this.#readLine(handshakeTimeoutMs);
    }
    return line === 'cluster';
  }

  async #authenticate({ user, password }: Credentials): Promise<void> {
    if (user === '' && password === '') return;
    const reply = await this.#call('AUTH', ...(user === '' ? [] : [user]), password);
    // An "unknown command" error quotes the arguments.
    if (!reply.startsWith('+')) throw unexpected(reply.replace(/, with args.*/, ''));
  }

  /** Returns an empty text if `header` is not that of a bulk string. It may read too far. */
  async #readBulk(header: string): Promise<string> {
    const size = Number(/^\$(\d{1,7})$/.exec(header)?.[1] ?? 0);
    let text = '';
    while (text.length < size) text += (await this.read(handshakeTimeoutMs)).toString('latin1');
    return text.slice(0, size);
  }

  /** Returns the end of the source's stream, or undefined if it refuses INFO. */
  async readEndOfStream(): Promise<StreamPosition | undefined> {
    const text = await this.#readBulk(await this.#call('INFO', 'replication'));
    const replicationId = /^master_replid:(\w+)/m.exec(text)?.[1];
    const offset = /^master_repl_offset:(\d{1,15})/m.exec(text)?.[1];
    return replicationId && offset ? { replicationId, offset: Number(offset) } : undefined;
  }

  /** Requests a snapshot without the command stream. Continue with `readSnapshot`. */
  async requestSnapshot(): Promise<void> {
    await this.#call('REPLCONF', 'rdb-only', '1');
    this.#send('SYNC');
  }

  /**
   * Requests the stream, and resolves once the source has accepted. It may delay the reply for
   * `readSyncReply` until it can start a snapshot.
   */
  async requestStream(from: StreamPosition | undefined): Promise<void> {
    this.#send('PSYNC', from?.replicationId ?? '?', String(from ? from.offset + 1 : -1));
    this.#unread = await this.read();
    if (this.#unread.toString('latin1', 0, 1) === '-') throw unexpected(await this.#readLine());
  }

  /** Returns the position at which the stream starts. `from` is the one that was requested. */
  async readSyncReply(
    from: StreamPosition | undefined,
  ): Promise<StreamPosition & { readonly isFull: boolean }> {
    const line = await this.#readLine();
    const [, id, offset] = /^\+FULLRESYNC (\w+) (\d{1,15})$/.exec(line) ?? [];
    if (id !== undefined) return { replicationId: id, offset: Number(offset), isFull: true };
    const resumed = /^\+CONTINUE(?: (\w+))?$/.exec(line);
    if (resumed === null || from === undefined) throw unexpected(line);
    return { replicationId: resumed[1] ?? from.replicationId, offset: from.offset, isFull: false };
  }

  /** Yields the RDB file in pieces. `onSize` is called first if the source announces the size. */
  async *readSnapshot(onSize?: (bytes: number) => void): AsyncGenerator<Buffer> {
    const line = await this.#readLine();
    if (/^\$EOF:.{40}$/.test(line)) {
      yield* this.#readUntil(Buffer.from(line.slice('$EOF:'.length), 'latin1'));
      return;
    }
    if (!/^\$\d{1,15}$/.test(line)) throw unexpected(line);
    let left = Number(line.slice(1));
    onSize?.(left);
    while (left > 0) {
      const bytes = await this.read();
      this.#unread = bytes.subarray(left);
      yield bytes.subarray(0, left);
      left -= bytes.length;
    }
  }

  async read(timeoutMs: number = this.#timeoutMs): Promise<Buffer> {
    const bytes = this.#unread;
    this.#unread = emptyBytes;
    return bytes.length > 0 ? bytes : this.#socket.read(timeoutMs);
  }

  /** The source's WAIT counts `offset`, and its WAITAOF `syncedOffset`. Old servers ignore the second. */
  acknowledge(offset: number, syncedOffset: number): void {
    this.#send('REPLCONF', 'ACK', String(offset), 'FACK', String(syncedOffset));
  }

  close(): void {
    this.#socket.close();
  }

  async *#readUntil(mark: Buffer): AsyncGenerator<Buffer> {
    let tail: Buffer = emptyBytes;
    for (;;) {
      const bytes = Buffer.concat([tail, await this.read()]);
      const markAt = bytes.indexOf(mark);
      const end = markAt < 0 ? Math.max(0, bytes.length - mark.length) : markAt;
      if (end > 0) yield bytes.subarray(0, end);
      tail = bytes.subarray(end);
      if (markAt >= 0) break;
    }
    this.#unread = tail.subarray(mark.length);
  }

  /** Returns the next line that is not empty. */
  async #readLine(timeoutMs?: number): Promise<string> {
    let line = '';
    for (;;) {
      const bytes = await this.read(timeoutMs);
      const end = bytes.indexOf(0x0a);
      line += bytes.toString('latin1', 0, end < 0 ? bytes.length : end);
      if (line.length > maxLineBytes) throw unexpected(line);
      if (end < 0) continue;
      this.#unread = bytes.subarray(end + 1);
      line = line.trimEnd();
      if (line !== '') return line;
    }
  }

  #call(...words: readonly string[]): Promise<string> {
    this.#send(...words);
    return this.#readLine(handshakeTimeoutMs);
  }

  #send(...words: readonly string[]): void {
    const bulks = words.map((word) => `$${encodeLossless(word).length}\r\n${word}\r\n`);
    this.#socket.write(encodeLossless(`*${words.length}\r\n${bulks.join('')}`));
  }
}

function unexpected(line: string): SourceError {
  if (!line.startsWith('-')) return new SourceError('the reply is not that of a Redis server');
  return new SourceError(line.slice(1, maxShownReplyChars).replace(/[^ -~]/g, '?'));
}

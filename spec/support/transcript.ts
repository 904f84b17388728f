/**
 * Runs a command script against a server and records the exact reply bytes, so that the transcripts
 * of two servers can be compared. The notation is:
 *
 *   SET a "x\r\n\x00"     one request; double-quoted arguments use redis-cli escapes
 *   b: GET a              sent on connection b; consecutive requests on one connection are
 *                         pipelined, and switching connections waits for all replies
 *   ~CLIENT REPLY OFF     a request that gets no reply
 *   ?PTTL a               ignores numbers in the reply
 *   @KEYS *               ignores the order of the items in the reply
 *   sleep 20              waits 20 milliseconds
 *
 * TTL replies are rounded up to a multiple of ten seconds to tolerate delays on a busy machine.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { splitInline } from '../../lib/redis/resp/inline.ts';
import { encodeRequest, RawClient } from './raw-client.ts';
import { splitFrames } from './resp-frames.ts';

export type Protocol = 2 | 3;

interface Line {
  readonly text: string;
  readonly connection: string;
  readonly mark: string;
  readonly words: readonly Buffer[];
}

const replyTimeoutMs = 60_000;

/** Runs the script and returns a `request -> reply` entry for each request that expects a reply. */
export async function transcribe(
  port: number,
  protocol: Protocol,
  script: string,
): Promise<string[]> {
  const connections = new Map<string, RawClient>();
  const entries: string[] = [];
  try {
    for (const lines of groupIntoPipelines(parse(script))) {
      const [first] = lines;
      if (first?.text.startsWith('sleep ')) await delay(Number(first.text.slice(6)));
      else entries.push(...(await runPipeline(await connectionOf(first?.connection ?? ''), lines)));
    }
  } finally {
    for (const connection of connections.values()) await connection.close();
  }
  return entries;

  async function connectionOf(name: string): Promise<RawClient> {
    const known = connections.get(name);
    if (known !== undefined) return known;
    const created = await RawClient.connect(port, { undecoded: true });
    connections.set(name, created);
    if (protocol === 3) {
      created.send(encodeRequest('HELLO', 3));
      await readReplies(created, 1);
    }
    return created;
  }
}

async function runPipeline(connection: RawClient, lines: readonly Line[]): Promise<string[]> {
  connection.send(Buffer.concat(lines.map(({ words }) => encodeRequest(...words))));
  const expectingReply = lines.filter(({ mark }) => mark !== '~');
  const replies = await readReplies(connection, expectingReply.length);
  const entries = expectingReply.map(
    (line, index) => `${line.text} -> ${formatReply(line, replies[index])}`,
  );
  const surplus = replies
    .slice(expectingReply.length)
    .map((reply) => `surplus: ${escapeBytes(reply)}`);
  return [...entries, ...surplus];
}

/** Reads `count` replies, or fewer if the connection closes or times out. */
async function readReplies(connection: RawClient, count: number): Promise<Buffer[]> {
  const frames: Buffer[] = [];
  let bytes: Buffer = Buffer.alloc(0);
  const deadline = setTimeout(() => connection.socket.destroy(), replyTimeoutMs);
  while (frames.length < count && !connection.socket.destroyed) {
    const more = await connection
      .receive(Math.max(1, connection.received.length))
      .catch(emptyBuffer);
    const { frames: found, rest } = splitFrames(Buffer.concat([bytes, more]));
    frames.push(...found);
    bytes = rest;
  }
  clearTimeout(deadline);
  return frames;
}

function emptyBuffer(): Buffer {
  return Buffer.alloc(0);
}

function groupIntoPipelines(lines: readonly Line[]): Line[][] {
  const found: Line[][] = [];
  for (const line of lines) {
    const last = found.at(-1);
    const joins = last?.[0]?.connection === line.connection && !line.text.startsWith('sleep ');
    if (joins && !last?.[0]?.text.startsWith('sleep ')) last?.push(line);
    else found.push([line]);
  }
  return found;
}

function parse(script: string): Line[] {
  return script
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '')
    .map((text) => {
      const [, connection = '', mark = '', request = ''] =
        /^(?:([a-z]): )?([~?@]?)(.*)$/s.exec(text) ?? [];
      return { text, connection, mark, words: splitInline(Buffer.from(request)) ?? [] };
    });
}

/** Formats a reply as text, normalized according to the line's `?` or `@` marker. */
function formatReply({ mark, words }: Line, reply: Buffer | undefined): string {
  if (reply === undefined) return 'no reply, connection closed';
  const text = escapeBytes(reply);
  if (/^ttl$/i.test(`${words[0]}`)) {
    return text.replace(/(?<=^:)\d+/, (seconds) => `${Math.ceil(Number(seconds) / 10) * 10}`);
  }
  if (mark === '?') return text.replaceAll(/\d+/g, 'N');
  if (mark === '@') return text.split('\\r\\n').sort().join(' ');
  return text;
}

function escapeBytes(bytes: Buffer): string {
  return JSON.stringify(bytes.toString('latin1')).slice(1, -1);
}

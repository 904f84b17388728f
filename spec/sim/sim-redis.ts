/** A model of a Redis primary that holds lists and serves PSYNC to simulated nodes. */

import { sleepFor, type Timers } from '../../lib/base/runtime/interfaces.ts';
import { AofReader } from '../../lib/redis/rdb/aof-reader.ts';
import { encodeDump } from '../../lib/redis/rdb/dump.ts';
import { DumpFileWriter } from '../../lib/redis/rdb/dump-file.ts';
import { SourceError, type SourceSocket } from '../../lib/server/live-import/source-link.ts';
import type { SeededRandom } from './seeded-random.ts';

export const sourceKeys = ['a', 'b', 'c', 'd', 'e', 'f'];

const replicationId = 'f'.repeat(40);

interface List {
  readonly items: string[];
  expireAtMs: number;
}

export class SimRedis {
  readonly lists = new Map<string, List>();
  isReachable = true;
  /** If true, the commands stay in the source's output buffer. */
  isStalled = false;
  fullSyncs = 0;
  partialSyncs = 0;
  #stream = '';
  #backlogStart = 0;

  get offset(): number {
    return this.#stream.length;
  }

  dropBacklog(): void {
    this.#backlogStart = this.offset;
  }

  /** Runs a random write. Expiry times are short, and are often extended or removed in time. */
  write(random: SeededRandom, nowMs: number): void {
    const key = random.pick(sourceKeys);
    const list = this.lists.get(key);
    const choice = random.below(10);
    if (list !== undefined && list.expireAtMs !== 0 && list.expireAtMs <= nowMs) {
      this.lists.delete(key);
      this.#log('DEL', key);
    } else if (list === undefined || choice < 5) {
      this.push(key);
    } else if (choice === 5 && list.items.length > 1) {
      const target = random.pick(sourceKeys);
      this.#push(target, list.items.shift() ?? '');
      this.#log('LMOVE', key, target, 'LEFT', 'RIGHT');
    } else if (choice === 6) {
      list.expireAtMs = Math.floor(nowMs) + random.between(500, 3000);
      this.#log('PEXPIREAT', key, `${list.expireAtMs}`);
    } else this.persist(key);
  }

  push(key: string): void {
    const item = `item ${this.offset}`;
    this.#push(key, item);
    this.#log('RPUSH', key, item);
  }

  persist(key: string): void {
    const list = this.lists.get(key);
    if (list !== undefined) list.expireAtMs = 0;
    this.#log('PERSIST', key);
  }

  /** `timers` are those of the connecting process, so that reads stop when it does. */
  connect(timers: Timers): SourceSocket {
    const requests = new AofReader();
    let output = '';
    let sentOffset: number | undefined;
    let isClosed = false;
    return {
      write: (bytes) => {
        for (const { args } of requests.take(bytes)) {
          const [name, option, from] = args.map(String);
          if (option === 'capa') output += '+OK\r\n';
          if (option === 'version' || name === 'CLUSTER') output += '-ERR not supported\r\n';
          if (name === 'INFO') output += this.#info();
          if (name !== 'PSYNC') continue;
          const isPartial = Number(from) > this.#backlogStart;
          this[isPartial ? 'partialSyncs' : 'fullSyncs'] += 1;
          sentOffset = isPartial ? Number(from) - 1 : this.offset;
          output += isPartial ? '+CONTINUE\r\n' : this.#snapshot();
        }
      },
      read: async () => {
        for (;;) {
          await sleepFor(timers, 10);
          isClosed ||= !this.isReachable;
          if (isClosed) throw new SourceError('the connection is closed');
          // Short reads split commands.
          const commands =
            sentOffset === undefined || this.isStalled
              ? ''
              : this.#stream.slice(sentOffset, sentOffset + 100);
          if (sentOffset !== undefined) sentOffset += commands.length;
          const bytes = Buffer.from(output + commands, 'latin1');
          output = '';
          if (bytes.length > 0) return bytes;
        }
      },
      close: () => {
        isClosed = true;
      },
    };
  }

  #info(): string {
    const text = `master_replid:${replicationId}\r\nmaster_repl_offset:${this.offset}\r\n`;
    return `$${text.length}\r\n${text}\r\n`;
  }

  #snapshot(): string {
    const writer = new DumpFileWriter();
    const parts = [writer.header('source', 0)];
    for (const [key, { items, expireAtMs }] of this.lists) {
      const dump = encodeDump({ type: 'list', items });
      parts.push(writer.key({ db: 0, key: Buffer.from(key), expireAtMs, dump }));
    }
    const file = Buffer.concat([...parts, writer.end()]).toString('latin1');
    return `+FULLRESYNC ${replicationId} ${this.offset}\r\n\n$${file.length}\r\n${file}`;
  }

  #push(key: string, item: string): void {
    const list = this.lists.get(key) ?? { items: [], expireAtMs: 0 };
    list.items.push(item);
    this.lists.set(key, list);
  }

  #log(...words: readonly string[]): void {
    this.#stream += `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
  }
}

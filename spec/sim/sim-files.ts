/**
 * The auxiliary files of a simulated disk. An unsynced write survives a process crash; after a
 * power failure the file has either its new or its old contents.
 */
import { ownedCopy } from '../../lib/base/bytes.ts';
import type { Random } from '../../lib/base/runtime/interfaces.ts';
import type { DataFiles, LogFile } from '../../lib/storage/engine/storage.ts';

interface SimFile {
  readonly bytes: Buffer;
  /** The size of a file that only reserves space. */
  readonly reservedBytes: number;
}

export interface SimDisk {
  wait(): Promise<void>;
  freeBytes(): number;
  /** Throws a `full` error if the disk has no space for this many more bytes. */
  requireSpace(bytes: number): void;
}

interface SimLog {
  readonly appended: Buffer[];
  /** Number of appends that are durable. */
  synced: number;
  inFlight: Buffer | undefined;
}

export class SimFiles implements DataFiles {
  readonly #random: Random;
  readonly #disk: SimDisk;
  readonly #files = new Map<string, SimFile>();
  /** The last durable contents of each file whose latest write is unsynced. */
  readonly #durable = new Map<string, SimFile | undefined>();
  readonly #logs = new Map<string, SimLog>();

  constructor(random: Random, disk: SimDisk) {
    this.#random = random;
    this.#disk = disk;
  }

  get bytes(): number {
    let sum = 0;
    for (const file of this.#files.values()) sum += file.bytes.length + file.reservedBytes;
    return sum;
  }

  async names(): Promise<readonly string[]> {
    await this.#disk.wait();
    return [...this.#files.keys()];
  }

  async read(name: string): Promise<Buffer | undefined> {
    await this.#disk.wait();
    const file = this.#files.get(name);
    return file === undefined ? undefined : ownedCopy(file.bytes);
  }

  async write(name: string, bytes: Buffer, sync: boolean): Promise<void> {
    this.#disk.requireSpace(bytes.length);
    const file = { bytes: ownedCopy(bytes), reservedBytes: 0 };
    await this.#disk.wait();
    if (sync) this.#durable.delete(name);
    else if (!this.#durable.has(name)) this.#durable.set(name, this.#files.get(name));
    this.#files.set(name, file);
  }

  async *readChunks(name: string, bytes: number): AsyncGenerator<Buffer> {
    const whole = (await this.read(name)) ?? Buffer.alloc(0);
    for (let at = 0; at < whole.length; at += bytes) yield whole.subarray(at, at + bytes);
  }

  async sync(name: string): Promise<void> {
    await this.#disk.wait();
    const log = this.#logs.get(name);
    if (log !== undefined) log.synced = log.appended.length;
    this.#durable.delete(name);
  }

  async rename(name: string, to: string): Promise<void> {
    await this.#disk.wait();
    const file = this.#files.get(name);
    if (file !== undefined) this.#files.set(to, file);
    this.#files.delete(name);
    for (const one of [name, to]) this.#durable.delete(one);
    this.#logs.delete(name);
  }

  async remove(name: string): Promise<void> {
    await this.#disk.wait();
    this.#files.delete(name);
    this.#durable.delete(name);
    this.#logs.delete(name);
  }

  async freeBytes(): Promise<number> {
    await this.#disk.wait();
    return this.#disk.freeBytes();
  }

  async reserve(name: string, bytes: number): Promise<void> {
    const present = this.#files.get(name)?.reservedBytes ?? 0;
    this.#disk.requireSpace(bytes - present);
    await this.#disk.wait();
    this.#files.set(name, { bytes: Buffer.alloc(0), reservedBytes: bytes });
  }

  release(name: string): Promise<void> {
    return this.remove(name);
  }

  async create(name: string): Promise<LogFile> {
    await this.write(name, Buffer.alloc(0), false);
    const log: SimLog = { appended: [], synced: 0, inFlight: undefined };
    this.#logs.set(name, log);
    return {
      append: async (bytes) => {
        this.#disk.requireSpace(bytes.length);
        log.inFlight = ownedCopy(bytes);
        await this.#disk.wait();
        this.#append(name, log, log.inFlight);
      },
      sync: async () => {
        const { length } = log.appended;
        await this.#disk.wait();
        log.synced = Math.max(log.synced, length);
        if (this.#logs.get(name) === log) this.#durable.delete(name);
      },
      close: async () => undefined,
    };
  }

  #append(name: string, log: SimLog, bytes: Buffer): void {
    log.appended.push(bytes);
    log.inFlight = undefined;
    const before = this.#files.get(name)?.bytes ?? Buffer.alloc(0);
    this.#files.set(name, { bytes: Buffer.concat([before, bytes]), reservedBytes: 0 });
  }

  /** Flips a random bit in a file. Returns false if the file is missing or empty. */
  flipBit(name: string): boolean {
    const file = this.#files.get(name);
    if (file === undefined || file.bytes.length === 0) return false;
    const at = this.#random.below(file.bytes.length);
    file.bytes[at] = (file.bytes[at] ?? 0) ^ (1 << this.#random.below(8));
    return true;
  }

  /** Replaces all files with copies of another disk's files. */
  copyFrom(other: SimFiles): void {
    this.#files.clear();
    this.#durable.clear();
    for (const [name, file] of other.#files)
      this.#files.set(name, { ...file, bytes: ownedCopy(file.bytes) });
  }

  crash(kind: 'process' | 'power'): void {
    for (const [name, log] of this.#logs) {
      const { inFlight } = log;
      if (inFlight === undefined) continue;
      this.#append(name, log, inFlight.subarray(0, this.#random.below(inFlight.length + 1)));
    }
    if (kind === 'power') this.#losePower();
    this.#logs.clear();
  }

  #losePower(): void {
    for (const [name, { appended, synced }] of this.#logs) {
      if (this.#files.has(name)) this.#files.set(name, this.#tornLog(appended, synced));
    }
    for (const [name, before] of this.#durable) {
      if (this.#random.below(2) === 0) continue;
      if (before === undefined) this.#files.delete(name);
      else this.#files.set(name, before);
    }
    this.#durable.clear();
  }

  /**
   * Keeps a random part of the unsynced appends, because the file system may write them in any
   * order.
   */
  #tornLog(appended: readonly Buffer[], synced: number): SimFile {
    const kept = synced + this.#random.below(appended.length - synced + 1);
    const parts = appended.slice(0, kept).map((part, index) => {
      return index >= synced && this.#random.below(8) === 0 ? Buffer.alloc(part.length) : part;
    });
    const bytes = Buffer.concat(parts);
    const cut = kept > synced ? this.#random.below((parts.at(-1)?.length ?? 0) + 1) : 0;
    return { bytes: bytes.subarray(0, bytes.length - cut), reservedBytes: 0 };
  }
}

/**
 * Parses and rewrites LevelDB's MANIFEST, a log of edits to the set of live tables. A table outside
 * that set is unfinished or obsolete and is never read.
 *
 * LevelDB appends to the MANIFEST for as long as it is open. On replay it holds every table ever
 * listed in memory, which takes 50 ms per MB and can exhaust memory. This parser keeps only the
 * live tables, and `compacted` encodes them as a single edit, as LevelDB does when it starts a new
 * MANIFEST. Source: LevelDB's db/version_edit.cc and db/version_set.cc.
 */
import { fromMapKey, mapKey } from '../../../base/bytes.ts';
import { noop } from '../../../base/maybe-promise.ts';
import {
  internalKeyTagBytes,
  LevelCorruptionError,
  LevelReader,
  LevelWriter,
} from './level-coding.ts';
import { encodeLevelLog, LevelLogReader } from './level-log.ts';

export interface LiveTable {
  readonly level: number;
  readonly number: number;
  readonly bytes: number;
  /** The first and the last internal key of the table. */
  readonly smallest: Buffer;
  readonly largest: Buffer;
}

/** Field tags of a LevelDB VersionEdit. */
export const versionEditTags = {
  comparator: 1,
  logNumber: 2,
  nextFile: 3,
  lastSequence: 4,
  compactPointer: 5,
  deletedFile: 6,
  newFile: 7,
  previousLog: 9,
} as const;

/** Reads the field that follows a tag and applies it to the state. */
type FieldReader = (edit: LevelReader, state: ManifestState) => void;

/**
 * Fields stay encoded and are held as strings, because a buffer view would keep the whole file in
 * memory.
 */
interface ManifestState {
  /** Live tables by file number. */
  readonly tables: Map<number, string>;
  /** Where to compact next, by level. */
  readonly pointers: Map<number, string>;
  /** The latest value of each other field, by tag. */
  readonly values: Map<number, string>;
  onTable(number: number): void;
}

const keepValue =
  (tag: number, skip: (edit: LevelReader) => void): FieldReader =>
  (edit, { values }) => {
    values.set(
      tag,
      edit.capture(() => skip(edit)),
    );
  };
const keepNumber = (tag: number): FieldReader => keepValue(tag, (edit) => edit.varint());

const fieldReaders: Readonly<Record<number, FieldReader>> = {
  [versionEditTags.comparator]: keepValue(versionEditTags.comparator, (edit) => edit.string()),
  [versionEditTags.logNumber]: keepNumber(versionEditTags.logNumber),
  [versionEditTags.nextFile]: keepNumber(versionEditTags.nextFile),
  [versionEditTags.lastSequence]: keepNumber(versionEditTags.lastSequence),
  [versionEditTags.previousLog]: keepNumber(versionEditTags.previousLog),
  [versionEditTags.compactPointer]: (edit, { pointers }) => {
    const level = edit.varint();
    pointers.set(
      level,
      edit.capture(() => edit.string()),
    );
  },
  /** Moving a table to another level deletes it and then adds it within one edit. */
  [versionEditTags.deletedFile]: (edit, { tables, onTable }) => {
    edit.varint();
    const number = edit.varint();
    tables.delete(number);
    onTable(number);
  },
  /** Level, number, size, first and last key. */
  [versionEditTags.newFile]: (edit, { tables, onTable }) => {
    let number = 0;
    const text = edit.capture(() => {
      edit.varint();
      number = edit.varint();
      edit.varint();
      skipInternalKey(edit);
      skipInternalKey(edit);
    });
    tables.set(number, text);
    onTable(number);
  },
};

export class Manifest {
  readonly #log = new LevelLogReader();
  readonly #state: ManifestState;

  /** `onTable` is called for each table that an edit adds or deletes. */
  constructor(onTable: (number: number) => void = noop) {
    this.#state = { tables: new Map(), pointers: new Map(), values: new Map(), onTable };
  }

  /**
   * Parses the next piece of the file. All pieces except the last must consist of whole blocks.
   * Throws `LevelCorruptionError`.
   */
  feed(piece: Buffer): void {
    this.#apply(this.#log.records(piece));
  }

  /**
   * Like `feed`, for a file that is still growing. `piece` starts at a block, and an edit starts at
   * `from`. Returns the offset after the last complete edit.
   */
  feedFrom(piece: Buffer, from: number): number {
    const log = new LevelLogReader();
    this.#apply(log.records(piece, from));
    return Math.max(from, log.recordEnd);
  }

  #apply(records: Iterable<Buffer>): void {
    for (const record of records) {
      const edit = new LevelReader(record);
      while (!edit.ended) {
        const apply = fieldReaders[edit.varint()];
        if (apply === undefined) throw new LevelCorruptionError('an edit has an unknown tag');
        apply(edit, this.#state);
      }
    }
  }

  /**
   * True if all fields that LevelDB requires are present. A power failure may leave an empty file.
   */
  get isComplete(): boolean {
    const required = [
      versionEditTags.logNumber,
      versionEditTags.nextFile,
      versionEditTags.lastSequence,
    ];
    return required.every((tag) => this.#state.values.has(tag));
  }

  /** Number of the oldest log that may contain rows not yet flushed to a table. */
  get logNumber(): number {
    return new LevelReader(
      fromMapKey(this.#state.values.get(versionEditTags.logNumber) ?? ''),
    ).varint();
  }

  get tables(): readonly LiveTable[] {
    return [...this.#state.tables.values()].map(decodeTable);
  }

  table(number: number): LiveTable | undefined {
    const text = this.#state.tables.get(number);
    return text === undefined ? undefined : decodeTable(text);
  }

  /** Adds a table, replacing any table with the same number. */
  put({ level, number, bytes, smallest, largest }: LiveTable): void {
    const edit = new LevelWriter().varint(level).varint(number).varint(bytes);
    this.#state.tables.set(number, mapKey(edit.string(smallest).string(largest).bytes));
  }

  remove(number: number): void {
    this.#state.tables.delete(number);
  }

  /** The contents of an equivalent MANIFEST with a single edit. */
  get compacted(): Buffer {
    const { tables, pointers, values } = this.#state;
    const edit = new LevelWriter();
    for (const [tag, text] of values) edit.varint(tag).raw(fromMapKey(text));
    for (const [level, text] of pointers) {
      edit.varint(versionEditTags.compactPointer).varint(level).raw(fromMapKey(text));
    }
    for (const text of tables.values()) edit.varint(versionEditTags.newFile).raw(fromMapKey(text));
    return encodeLevelLog([edit.bytes]);
  }
}

function skipInternalKey(edit: LevelReader): void {
  if (edit.string().length < internalKeyTagBytes)
    throw new LevelCorruptionError('a key is too short');
}

function decodeTable(text: string): LiveTable {
  const edit = new LevelReader(fromMapKey(text));
  const [level, number, bytes] = [edit.varint(), edit.varint(), edit.varint()];
  return { level, number, bytes, smallest: edit.string(), largest: edit.string() };
}

export function tableFileName({ number }: LiveTable): string {
  return `${String(number).padStart(6, '0')}.ldb`;
}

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
import { Damage, EngineReader, EngineWriter, tagBytes } from './engine-bytes.ts';
import { EngineLogReader, logOf } from './engine-log.ts';

export interface LiveTable {
  readonly level: number;
  readonly number: number;
  readonly bytes: number;
  /** The first and the last internal key of the table. */
  readonly smallest: Buffer;
  readonly largest: Buffer;
}

/** Field tags of a LevelDB VersionEdit. */
export const tags = {
  comparator: 1,
  logNumber: 2,
  nextFile: 3,
  lastSequence: 4,
  compactPointer: 5,
  tableLeft: 6,
  tableCame: 7,
  previousLog: 9,
} as const;

/** Reads the field that follows a tag and applies it to the state. */
type Edit = (edit: EngineReader, state: EditedState) => void;

/**
 * Fields stay encoded and are held as strings, because a buffer view would keep the whole file in
 * memory.
 */
interface EditedState {
  /** Live tables by file number. */
  readonly tables: Map<number, string>;
  /** Where to compact next, by level. */
  readonly pointers: Map<number, string>;
  /** The latest value of each other field, by tag. */
  readonly values: Map<number, string>;
}

const keepValue =
  (tag: number, skip: (edit: EngineReader) => void): Edit =>
  (edit, { values }) => {
    values.set(
      tag,
      edit.textOf(() => skip(edit)),
    );
  };
const keepNumber = (tag: number): Edit => keepValue(tag, (edit) => edit.varint());

const edits: Readonly<Record<number, Edit>> = {
  [tags.comparator]: keepValue(tags.comparator, (edit) => edit.string()),
  [tags.logNumber]: keepNumber(tags.logNumber),
  [tags.nextFile]: keepNumber(tags.nextFile),
  [tags.lastSequence]: keepNumber(tags.lastSequence),
  [tags.previousLog]: keepNumber(tags.previousLog),
  [tags.compactPointer]: (edit, { pointers }) => {
    const level = edit.varint();
    pointers.set(
      level,
      edit.textOf(() => edit.string()),
    );
  },
  /** Moving a table to another level deletes it and then adds it within one edit. */
  [tags.tableLeft]: (edit, { tables }) => {
    edit.varint();
    tables.delete(edit.varint());
  },
  /** Level, number, size, first and last key. */
  [tags.tableCame]: (edit, { tables }) => {
    let number = 0;
    const text = edit.textOf(() => {
      edit.varint();
      number = edit.varint();
      edit.varint();
      skipInternalKey(edit);
      skipInternalKey(edit);
    });
    tables.set(number, text);
  },
};

export class Manifest {
  readonly #log = new EngineLogReader();
  readonly #state: EditedState = { tables: new Map(), pointers: new Map(), values: new Map() };

  /**
   * Parses the next piece of the file. All pieces except the last must consist of whole blocks.
   * Throws `LevelCorruptionError`.
   */
  take(piece: Buffer): void {
    for (const record of this.#log.records(piece)) {
      const edit = new EngineReader(record);
      while (!edit.ended) {
        const apply = edits[edit.varint()];
        if (apply === undefined) throw new Damage('an edit has an unknown tag');
        apply(edit, this.#state);
      }
    }
  }

  /**
   * True if all fields that LevelDB requires are present. A power failure may leave an empty file.
   */
  get isWhole(): boolean {
    const needed = [tags.logNumber, tags.nextFile, tags.lastSequence];
    return needed.every((tag) => this.#state.values.has(tag));
  }

  /** Number of the oldest log that may contain rows not yet flushed to a table. */
  get logNumber(): number {
    return new EngineReader(fromMapKey(this.#state.values.get(tags.logNumber) ?? '')).varint();
  }

  get tables(): readonly LiveTable[] {
    return [...this.#state.tables.values()].map((text) => {
      const edit = new EngineReader(fromMapKey(text));
      const level = edit.varint();
      const number = edit.varint();
      return {
        level,
        number,
        bytes: edit.varint(),
        smallest: edit.string(),
        largest: edit.string(),
      };
    });
  }

  /** Adds a table, replacing any table with the same number. */
  put({ level, number, bytes, smallest, largest }: LiveTable): void {
    const edit = new EngineWriter().varint(level).varint(number).varint(bytes);
    this.#state.tables.set(number, mapKey(edit.string(smallest).string(largest).bytes));
  }

  remove(number: number): void {
    this.#state.tables.delete(number);
  }

  /** The contents of an equivalent MANIFEST with a single edit. */
  get compacted(): Buffer {
    const { tables, pointers, values } = this.#state;
    const edit = new EngineWriter();
    for (const [tag, text] of values) edit.varint(tag).raw(fromMapKey(text));
    for (const [level, text] of pointers) {
      edit.varint(tags.compactPointer).varint(level).raw(fromMapKey(text));
    }
    for (const text of tables.values()) edit.varint(tags.tableCame).raw(fromMapKey(text));
    return logOf([edit.bytes]);
  }
}

function skipInternalKey(edit: EngineReader): void {
  if (edit.string().length < tagBytes) throw new Damage('a key is too short');
}

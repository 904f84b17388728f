/** Chooses the keys that an import copies, and the database that each goes to. */

import { RedisError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import { type SlotRange, SlotSet } from '../../model/ring/slot-set.ts';
import { slotCount, slotOf } from '../../model/ring/slots.ts';
import { OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';
import type { SourcePart } from '../replay/source-reader.ts';

export const selectionSyntax =
  '[MATCH pattern [MATCH pattern ...]] [EXCLUDE pattern [EXCLUDE pattern ...]] ' +
  '[DB source target [DB source target ...]]';

const invalidDatabase = 'ERR DB index is out of range';
const invalidSlot = 'ERR Invalid or out of range slot';

/** Without any options, it selects every key and keeps its database. */
export class KeySelection {
  readonly #included: Buffer[] = [];
  readonly #excluded: Buffer[] = [];
  readonly #databases = new Map<number, number>();
  readonly #slotRanges: SlotRange[] = [];
  #slots: SlotSet | undefined;

  /** The inverse of `words`. */
  static parse(words: readonly string[]): KeySelection {
    const selection = new KeySelection();
    const reader = new OptionReader(words.map(encodeLossless), 0);
    while (!reader.done) if (!selection.takeOption(reader)) reader.reject();
    return selection;
  }

  /** Reads MATCH, EXCLUDE, DB or SLOTS. Returns false if the next word is something else. */
  takeOption(reader: OptionReader): boolean {
    const database = (): number => parseIntegerInRange(reader.value(), 0, 2 ** 31, invalidDatabase);
    const slot = (): number => parseIntegerInRange(reader.value(), 0, slotCount - 1, invalidSlot);
    if (reader.take('match')) this.#included.push(Buffer.from(reader.value()));
    else if (reader.take('exclude')) this.#excluded.push(Buffer.from(reader.value()));
    else if (reader.take('db')) this.#addDatabase(database(), database());
    else if (reader.take('slots')) this.#slotRanges.push({ start: slot(), end: slot() });
    else return false;
    return true;
  }

  /** Two databases could have a key of the same name, so they cannot be merged. */
  #addDatabase(source: number, target: number): void {
    if (this.#databases.get(source) === target) return;
    if (this.#databases.has(source) || [...this.#databases.values()].includes(target))
      throw new RedisError('ERR each database can be a source once and a target once');
    this.#databases.set(source, target);
  }

  /** The options of DYN.LOAD that describe this selection. */
  get words(): readonly string[] {
    return [
      ...this.#included.flatMap((pattern) => ['MATCH', decodeLossless(pattern)]),
      ...this.#excluded.flatMap((pattern) => ['EXCLUDE', decodeLossless(pattern)]),
      ...[...this.#databases].flatMap((pair) => ['DB', ...pair.map(String)]),
      ...this.#slotRanges.flatMap(({ start, end }) => ['SLOTS', String(start), String(end)]),
    ];
  }

  /** The selected databases of the source, or undefined if all are. */
  get databases(): readonly number[] | undefined {
    return this.#databases.size === 0 ? undefined : [...this.#databases.keys()];
  }

  /** True if the source is one shard of a cluster. */
  get hasSlots(): boolean {
    return this.#slotRanges.length > 0;
  }

  /** Returns this selection for one shard of a cluster. */
  within(ranges: readonly SlotRange[]): KeySelection {
    const selection = KeySelection.parse(this.words);
    selection.#slotRanges.push(...ranges);
    return selection;
  }

  /** Returns undefined if the source's database is not selected. */
  targetOf(db: number): number | undefined {
    return this.#databases.size === 0 ? db : this.#databases.get(db);
  }

  includes(key: Buffer): boolean {
    if (this.#excluded.some((pattern) => globMatches(pattern, key))) return false;
    const isMatch =
      this.#included.length === 0 || this.#included.some((pattern) => globMatches(pattern, key));
    return isMatch && this.isInSlots(key);
  }

  isInSlots(key: Buffer): boolean {
    if (!this.hasSlots) return true;
    this.#slots ??= SlotSet.of(this.#slotRanges);
    return this.#slots.has(slotOf(key));
  }

  /** Leaves out the other keys of a dump, and changes the database of the selected ones. */
  filter(parts: AsyncIterable<SourcePart>): AsyncIterable<SourcePart> {
    return this.words.length === 0 ? parts : this.#filter(parts);
  }

  async *#filter(parts: AsyncIterable<SourcePart>): AsyncGenerator<SourcePart> {
    for await (const part of parts) {
      if ('key' in part) {
        const db = this.targetOf(part.db);
        if (db !== undefined && this.includes(part.key)) yield { ...part, db };
      } else yield part;
    }
  }
}

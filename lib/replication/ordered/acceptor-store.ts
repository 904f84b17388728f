/**
 * Stores an acceptor's state in the key family `o`. Each row starts with a version byte (1).
 *
 *   row 0           ballot ceiling u48: no higher ballot has been promised
 *   rows 1..2048    for each of 8 slots: varint accepted layout | accepted ballot u48
 *   further rows    an accepted proposal (ordered-messages.ts)
 *
 * The rows of proposals are reused, so that most never leave the write buffer.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes, ownedCopy, readU48 } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { StoreChange } from '../../storage/engine/batch-row.ts';
import { familyRange, keyFamilies, numberedKey } from '../../storage/engine/keys.ts';
import { encodeMetadataRow } from '../../storage/engine/node-metadata.ts';
import { rowBodyEnd, rowBodyStart } from '../../storage/engine/row.ts';
import type { Store } from '../../storage/engine/store.ts';
import { readRowPages } from '../../storage/replica/rows/row-pages.ts';
import type { AcceptorLog, SavedAcceptor } from './acceptor.ts';
import type { Proposal, Rank } from './acceptor-core.ts';
import { AcceptorCore } from './acceptor-core.ts';
import { proposalBytes, readProposal, writeProposal } from './ordered-messages.ts';

const version = 1;
const slotsPerRow = 8;
const firstProposalRow = 1 + slotCount / slotsPerRow;
/** Raising the ceiling costs a sync, so it is raised in large steps. */
const ceilingStep = 2 ** 20;
const pageRows = 1000;
const ignoreOutcome = { resolve: noop, reject: noop };

export type AcceptorRow =
  | { readonly ceiling: number }
  | { readonly ranks: readonly Rank[] }
  | { readonly proposal: Proposal };

export function decodeAcceptorRow(number: number, body: Buffer): AcceptorRow {
  const reader = new ByteReader('a row of ordered commit', body);
  const found = reader.byte();
  if (found !== version)
    throw new StoreError('format', `a row of ordered commit has the unknown version ${found}`);
  if (number === 0) return { ceiling: reader.u48() };
  if (number >= firstProposalRow) return { proposal: readProposal(reader) };
  return {
    ranks: Array.from({ length: slotsPerRow }, () => ({
      layout: reader.varint(),
      ballot: reader.u48(),
    })),
  };
}

export class AcceptorStore implements AcceptorLog {
  readonly saved: SavedAcceptor;
  readonly #store: Store;
  readonly #system: System;
  /** The row key of each proposal, by its id. */
  readonly #keys = new Map<number, Buffer>();
  readonly #freeKeys: Buffer[] = [];
  /** Rows of dropped proposals. The next proposal overwrites or deletes them, which saves an append. */
  readonly #obsoleteKeys: Buffer[] = [];
  #nextRow = firstProposalRow;
  /** The rows of accepted ballots that must be written with the next proposal. */
  readonly #unsaved = new Set<number>();
  #ceiling: number;
  #raising: Deferred<void> | undefined;

  /** Corrupt rows are skipped. The store counts them, so the node's votes report possible loss. */
  static async open(store: Store, system: System): Promise<AcceptorStore> {
    const found = new Map<number, AcceptorRow>();
    try {
      for await (const { rows } of readRowPages(store, familyRange('ordered'), pageRows)) {
        for (const { key, value } of rows) {
          if (store.verify(key, value))
            found.set(
              readU48(key, 1),
              decodeAcceptorRow(readU48(key, 1), value.subarray(rowBodyStart, rowBodyEnd(value))),
            );
          else store.writeFor(ignoreOutcome, [{ key, row: undefined, previous: undefined }], []);
        }
      }
    } catch (error) {
      if (!(error instanceof StoreError) || error.code === 'format') throw error;
      system.log.warning('cannot read the state of ordered commit', { error: error.message });
    }
    return new AcceptorStore(store, system, found);
  }

  constructor(store: Store, system: System, rows: ReadonlyMap<number, AcceptorRow>) {
    this.#store = store;
    this.#system = system;
    const first = rows.get(0);
    this.#ceiling = first !== undefined && 'ceiling' in first ? first.ceiling : 0;
    const core = new AcceptorCore(slotCount, this.#ceiling);
    const proposals: Proposal[] = [];
    for (const [number, row] of rows) {
      if ('ranks' in row)
        for (const [at, rank] of row.ranks.entries())
          core.restore((number - 1) * slotsPerRow + at, rank);
      if (!('proposal' in row)) continue;
      proposals.push(row.proposal);
      this.#keys.set(row.proposal.id, keyOf(number));
      this.#nextRow = number + 1;
    }
    this.saved = { core, proposals };
  }

  reserve(ballot: number): MaybePromise<void> {
    if (ballot <= this.#ceiling) return undefined;
    if (this.#raising?.pending) return this.#raising.then(() => this.reserve(ballot));
    const ceiling = ballot + ceilingStep;
    const written = this.#store.write([this.#encode(keyOf(0), newRow(6).u48(ceiling))]);
    this.#raising = written
      .then(() => this.#store.sync())
      .then(() => {
        this.#ceiling = ceiling;
      });
    return this.#raising;
  }

  add(proposals: readonly Proposal[], changedSlots: readonly number[]): Deferred<void> {
    const changes: StoreChange[] = [];
    for (let at = 0; at < proposals.length; at += 1) {
      const proposal = proposals[at] as Proposal;
      const key =
        this.#keys.get(proposal.id) ??
        this.#obsoleteKeys.pop() ??
        this.#freeKeys.pop() ??
        keyOf(this.#nextRow++);
      this.#keys.set(proposal.id, key);
      changes.push(this.#encode(key, writeProposal(newRow(proposalBytes(proposal)), proposal)));
    }
    this.deleteObsolete();
    if (changedSlots.length + this.#unsaved.size === 0) return this.#store.write(changes);
    return this.#writeWithRanks(changes, changedSlots);
  }

  #writeWithRanks(changes: StoreChange[], changedSlots: readonly number[]): Deferred<void> {
    for (const slot of changedSlots) this.#unsaved.add(1 + Math.floor(slot / slotsPerRow));
    const numbers = [...this.#unsaved];
    this.#unsaved.clear();
    for (const number of numbers) changes.push(this.#encodeRanks(number));
    const written = this.#store.write(changes);
    written.listen(noop, () => {
      for (const number of numbers) this.#unsaved.add(number);
    });
    return written;
  }

  remove({ id }: Proposal): void {
    const key = this.#keys.get(id);
    if (key === undefined) return;
    this.#keys.delete(id);
    this.#obsoleteKeys.push(key);
  }

  /** Must follow `remove` before long. */
  deleteObsolete(): void {
    for (let key = this.#obsoleteKeys.pop(); key !== undefined; key = this.#obsoleteKeys.pop()) {
      this.#freeKeys.push(key);
      this.#store.writeFor(ignoreOutcome, [{ key, row: undefined, previous: undefined }], []);
    }
  }

  #encodeRanks(number: number): StoreChange {
    const writer = newRow(8 * slotsPerRow);
    for (let at = 0; at < slotsPerRow; at += 1) {
      const { layout, ballot } = this.saved.core.accepted((number - 1) * slotsPerRow + at);
      writer.varint(layout).u48(ballot);
    }
    return this.#encode(numberedKey(keyFamilies.ordered, number, emptyBytes), writer);
  }

  #encode(key: Buffer, body: ByteWriter): StoreChange {
    return encodeMetadataRow(key, body.finish(), this.#system.hashes.crc32);
  }
}

function newRow(bytes: number): ByteWriter {
  return new ByteWriter(1 + bytes).byte(version);
}

function keyOf(number: number): Buffer {
  return ownedCopy(numberedKey(keyFamilies.ordered, number, emptyBytes));
}

/** The reasons for which a live import stops applying data. */

/** The source has data that the ring cannot store. Retrying would fail again. */
export class ImportFailure extends Error {
  override readonly name = 'ImportFailure';
}

/** A write may or may not have been applied, so the import must start over from a new snapshot. */
export class UncertainWrite extends Error {
  override readonly name = 'UncertainWrite';
}

/** The import was ended or taken over, or the node is shutting down. */
export class ImportCancelled extends Error {
  override readonly name = 'ImportCancelled';
}

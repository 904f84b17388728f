/**
 * Describes a write to a string key as data: a kind and its arguments. The update is sent to the
 * coordinator, which applies it to the current value with the pure functions in `apply-update.ts`. The
 * command's reply is derived from the values before and after.
 */

/** A key's value as a reader sees it, with its expiry time in Unix milliseconds (0 for none). */
export interface VisibleValue {
  readonly bytes: Buffer;
  readonly expireAtMs: number;
  /** The kind of the sibling (model/causal/record.ts), if it was read from a record. */
  readonly kind?: unknown;
}

export type ExpireCondition = {
  readonly nx: boolean;
  readonly xx: boolean;
  readonly gt: boolean;
  readonly lt: boolean;
};

export const noExpireCondition: ExpireCondition = { nx: false, xx: false, gt: false, lt: false };

export type Update =
  /**
   * An `expireAtMs` of 'keep' means KEEPTTL. 'nx' writes only if the key is missing, and 'xx' only
   * if it exists.
   */
  | {
      readonly kind: 'set';
      readonly bytes: Buffer;
      readonly expireAtMs: number | 'keep';
      readonly condition?: 'nx' | 'xx' | undefined;
      /**
       * True if the reply needs the old value (GETSET, SET ... GET), which must then be read first.
       */
      readonly readsOld?: boolean;
    }
  | { readonly kind: 'append'; readonly bytes: Buffer }
  | { readonly kind: 'set-range'; readonly offset: number; readonly bytes: Buffer }
  | { readonly kind: 'set-bit'; readonly offset: number; readonly bit: 0 | 1 }
  /** `by` is a signed 64-bit integer. */
  | { readonly kind: 'increment'; readonly by: bigint }
  /** `by` is decimal text that has already been validated. */
  | { readonly kind: 'increment-float'; readonly by: string }
  /**
   * An expiry time in the past deletes the key. `onlyString` rejects keys of other types (GETEX,
   * GETDEL); it is set only if all members support collections.
   */
  | {
      readonly kind: 'expire';
      readonly expireAtMs: number;
      readonly condition: ExpireCondition;
      readonly onlyString?: boolean;
    }
  | { readonly kind: 'persist'; readonly onlyString?: boolean }
  | { readonly kind: 'delete'; readonly onlyString?: boolean };

export type UpdateKind = Update['kind'];

/** The effect of an update on a record. `expiry` preserves the value and its order timestamp. */
export type UpdateEffect =
  | { readonly kind: 'none' }
  | { readonly kind: 'value'; readonly bytes: Buffer; readonly expireAtMs: number }
  | { readonly kind: 'expiry'; readonly expireAtMs: number }
  | { readonly kind: 'delete' }
  /** `text` is the complete RESP error, including its prefix. */
  | { readonly kind: 'error'; readonly text: string };

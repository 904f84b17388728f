/**
 * Message kinds of anti-entropy. The numbers are part of the wire format: append only. 1..9 belong
 * to `membership/`, 10..29 to `coordinator/`.
 */
export const syncKinds = {
  /** Asks which of these partitions differ. */
  roots: 30,
  /** Asks which leaves of these slots differ. */
  leaves: 31,
  /** Asks for the records in these leaves. */
  records: 32,
  /** Asks whether the owner holds these dead records in exactly this state. */
  confirm: 33,
  /** Tells the owner to forget them if it still does. */
  forget: 34,
  /** Asks for slots of which the member may have records that their owners lack. */
  stillness: 35,
  /** Asks whether the owner has the same leaves. */
  confirmLeaves: 36,
  /** As `stillness`, but only of what the member has at this moment. */
  strays: 37,
  /** Asks for the records in a part of a leaf, unless they are the same. */
  stretch: 38,
} as const;

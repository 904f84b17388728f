/** Message kinds of units of work. Part of the wire format: append only, 50..59 and 70..79. */
export const unitKinds = {
  /** Keep these keys for me: I change them together with others. */
  lend: 50,
  /** I have decided: the keys are yours again. */
  giveBack: 51,
  /** Store all these records, or none of them. */
  commit: 52,
  /** A client has loaded this script. */
  script: 53,
  /** Which script has this SHA1? Empty: I do not know it either. */
  scriptOf: 54,
  /** A client has flushed the scripts. */
  noScripts: 55,
  /** The function libraries have changed: read them again. */
  functions: 56,
  /** A client of mine waits for an element of this key. */
  join: 57,
  /** There may be an element for your client. */
  call: 58,
  /** My client does not wait any more. */
  leave: 59,
  /** As `commit`, for what has only taken elements out for a client: see `parcels.ts`. */
  commitTaken: 70,
  /** The clients have got what these parcels had, or it is back. */
  delivered: 71,
  /** I still need the keys that you have lent me. */
  renew: 72,
  /** As `commitTaken`, for several units of one turn. */
  commitParcels: 73,
} as const;

/** Status message types. The numbers are part of the wire format. */
export const statusKinds = {
  /** An empty request for the receiver's `NodeVitals`. Needs the `operator-tools` capability. */
  vitals: 100,
} as const;

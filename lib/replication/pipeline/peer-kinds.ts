/** The pipeline's message types. Part of the wire format: append only, within 80..84. */
export const pipelineKinds = {
  /** Client requests for the receiver to execute (forward-messages.ts). */
  forward: 80,
  /** Asks whether the receiver's Merkle leaves equal the sender's (leaf-checks.ts). */
  checkLeaves: 81,
  /** Executed transactions for the receiver to store (commit-messages.ts). */
  commit: 82,
  /** Operations of a cross-group transaction for the receiver to execute (participant-messages.ts). */
  executeLogs: 83,
} as const;

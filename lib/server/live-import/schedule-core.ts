/** Arranges a sequence of commands for concurrent execution, keeping the order on each key. */

export interface Dependencies {
  /** Commands of one lane run in order. Undefined for a command that needs a lane of its own. */
  readonly lane: string | undefined;
  /** Undefined if the command may use any key. */
  readonly keys: readonly string[] | undefined;
}

/** Lanes that have no key in common. */
export type Round<T> = readonly (readonly T[])[];

/** Each round must finish before the next one starts. */
export function scheduleRounds<T extends Dependencies>(
  commands: readonly T[],
): readonly Round<T>[] {
  const rounds: Map<string | T, T[]>[] = [];
  const lastUses = new Map<string, { readonly round: number; readonly lane: string | T }>();
  let firstOpenRound = 0;
  for (const command of commands) {
    const lane = command.lane ?? command;
    let round = command.keys === undefined ? rounds.length : firstOpenRound;
    for (const key of command.keys ?? []) {
      const last = lastUses.get(key);
      if (last !== undefined) round = Math.max(round, last.round + (last.lane === lane ? 0 : 1));
    }
    for (const key of command.keys ?? []) lastUses.set(key, { round, lane });
    if (command.keys === undefined) firstOpenRound = round + 1;
    const lanes = rounds[round] ?? new Map<string | T, T[]>();
    rounds[round] = lanes;
    const queue = lanes.get(lane);
    if (queue === undefined) lanes.set(lane, [command]);
    else queue.push(command);
  }
  return rounds.map((lanes) => [...lanes.values()]);
}

/**
 * Enumerates the outcomes of a nondeterministic model. The model calls `decide` at each uncertain
 * point, such as whether a key has expired yet, and is run once for every combination of results.
 */
export type Decide = () => boolean;

export function enumerateOutcomes<T>(run: (decide: Decide) => T): readonly T[] {
  const scripts: boolean[][] = [[]];
  const outcomes: T[] = [];
  for (const script of scripts) {
    const taken: boolean[] = [];
    const decide = (): boolean => {
      const choice = script[taken.length];
      if (choice === undefined) scripts.push([...taken, true]);
      taken.push(choice ?? false);
      return choice ?? false;
    };
    outcomes.push(run(decide));
  }
  return outcomes;
}

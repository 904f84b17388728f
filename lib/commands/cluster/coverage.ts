/**
 * Enforces `cluster-require-full-coverage yes`: while CLUSTER INFO reports `cluster_state:fail`,
 * commands on keys are refused even if their own slot is available.
 */
import type { SlotMap } from '../../model/ring/slot-map.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';
import { isClusterEnabled } from '../settings/settings.ts';

const down = 'CLUSTERDOWN The cluster is down';
const readOnly = `${down} and only accepts read commands`;
const shardCommands = new Set(['spublish', 'ssubscribe', 'sunsubscribe']);

interface CoverageDependencies {
  readonly settings: Settings;
  slotMap(): SlotMap;
}

export class SlotCoverageGuard {
  readonly #deps: CoverageDependencies;
  #isRequired = false;
  #checkedMap: SlotMap | undefined;
  #hasGap = false;

  constructor(deps: CoverageDependencies) {
    this.#deps = deps;
    const update = (): void => {
      this.#isRequired = isClusterEnabled(deps) && this.#isOn('cluster-require-full-coverage');
    };
    deps.settings.onChange('cluster-require-full-coverage', update);
    update();
  }

  /** Returns the error for a request, or undefined if it may run. */
  errorFor(session: Session, entry: CommandMetadata, args: readonly Buffer[]): string | undefined {
    if (!this.#isRequired || !this.#isDown()) return undefined;
    if (entry.fullName !== 'exec') return this.#errorWhileDown(entry, args);
    for (const queued of session.queue ?? []) {
      const error = this.#errorWhileDown(queued.entry, queued.args);
      if (error !== undefined) return error;
    }
    return undefined;
  }

  #errorWhileDown(entry: CommandMetadata, args: readonly Buffer[]): string | undefined {
    if (shardCommands.has(entry.fullName)) {
      return this.#isOn('cluster-allow-pubsubshard-when-down') ? undefined : down;
    }
    if (entry.keysOf(args).length === 0) return undefined;
    if (!this.#isOn('cluster-allow-reads-when-down')) return down;
    return entry.mayWrite ? readOnly : undefined;
  }

  #isDown(): boolean {
    const map = this.#deps.slotMap();
    if (map !== this.#checkedMap) {
      this.#checkedMap = map;
      const isDown = (owner: number): boolean => map.members[owner]?.state === 'down';
      this.#hasGap = map.runs.some(({ owners }) => owners.every(isDown));
    }
    return this.#hasGap;
  }

  #isOn(directive: string): boolean {
    return this.#deps.settings.number(directive) === 1;
  }
}

/**
 * Decides whether this node should step down because other owners would coordinate its keys faster.
 * That is the case if it is starved of CPU (`StarvationDetector`), has high latency to all peers
 * (`remoteness.ts`) or is still catching up after a start or a pause (rule: catch up before coordinating).
 *
 * Only one member steps down at a time. Otherwise, if all were slow, the remaining members would
 * soon carry the entire load. A random delay determines which goes first.
 */
import type { System } from '../../base/runtime/interfaces.ts';

export interface CoordinatorFitnessDeps {
  readonly system: Pick<System, 'clock' | 'random'>;
  /** True if this node's network latency makes another member a faster coordinator. */
  isRemote(): boolean;
  /** True if writes would have to wait for data that this node is still loading after startup. */
  isBehind(): boolean;
  /** True if any peer reports a hinted handoff backlog. */
  awaitsHints(): boolean;
  /** True if this process has sent or received a peer request on behalf of a client. */
  isInUse(): boolean;
  /** True if all other members are coordinating and can take over this node's keys. */
  isReplaceable(): boolean;
  countOthers(): number;
}

export const fitnessCheckMs = 50;
/** The event loop counts as lagging if the periodic check is delayed by more than this. */
const lagMs = 30;
/** Time without event loop lag that is required before a node resumes coordinating. */
const lagFreeMs = 1000;
/** Limits the wait for hints and for lag to end, during which other owners carry this node's load. */
const maxCatchUpMs = 10_000;

export class CoordinatorFitness {
  readonly #deps: CoordinatorFitnessDeps;
  readonly #starvation: StarvationDetector;
  /** True if the node is still catching up after a start or a step-down. */
  #isCatchingUp = false;
  #returnedAtMs = 0;
  /** The initial value makes the first check register lag, so a new process waits `lagFreeMs` too. */
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #lagFreeAtMs = Number.POSITIVE_INFINITY;
  /** Number of checks left before this slow node steps down. Undefined if it is not going to. */
  #checksLeft: number | undefined;

  constructor(deps: CoordinatorFitnessDeps) {
    this.#deps = deps;
    const { clock } = deps.system;
    this.#starvation = new StarvationDetector(clock.monotonicMs(), clock.cpuMs());
  }

  get shouldStepDown(): boolean {
    return this.#checksLeft === 0;
  }

  /** The time spent computing since the last `check`. A process pause does not count. */
  get workedSinceCheckMs(): number {
    const { clock } = this.#deps.system;
    return this.#starvation.workedMs(clock.monotonicMs(), clock.cpuMs());
  }

  /**
   * Call after a start or a step-down. Returns true if other members should keep coordinating until
   * this node is fit. A process that is busy starting often appears remote, and would otherwise
   * acquire leadership only to step down again.
   */
  checkOnReturn(): boolean {
    if (!this.#deps.isReplaceable()) return false;
    this.#returnedAtMs = this.#deps.system.clock.monotonicMs();
    this.#isCatchingUp = this.#isBusy(this.#returnedAtMs);
    if (this.#isSlow()) this.#checksLeft = 0;
    return this.shouldStepDown;
  }

  #isBusy(nowMs: number): boolean {
    const deps = this.#deps;
    if (deps.isBehind()) return true;
    if (nowMs - this.#returnedAtMs >= maxCatchUpMs) return false;
    return deps.awaitsHints() || (nowMs < this.#lagFreeAtMs && deps.isInUse());
  }

  #isSlow(): boolean {
    return this.#deps.isRemote() || this.#starvation.isStarved || this.#isCatchingUp;
  }

  /** Re-evaluates whether to step down. Call it every `fitnessCheckMs`. */
  check(): void {
    const { clock, random } = this.#deps.system;
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#checkedAtMs > fitnessCheckMs + lagMs) this.#lagFreeAtMs = nowMs + lagFreeMs;
    this.#checkedAtMs = nowMs;
    this.#isCatchingUp &&= this.#isBusy(nowMs);
    this.#starvation.check(nowMs, clock.cpuMs());
    if (!this.#isSlow() || !this.#deps.isReplaceable()) this.#checksLeft = undefined;
    else if (this.#checksLeft === undefined) {
      this.#checksLeft = random.below(this.#deps.countOthers());
    } else if (this.#checksLeft > 0) this.#checksLeft -= 1;
  }
}

/** Shorter stalls are ignored, because they affect every node on a busy machine. */
const minStallMs = 200;
/** Caps the weight of a single stall in the moving average. */
const maxStallMs = 500;
/**
 * Time constant of the moving average: a sample this old has about a third of its original weight.
 */
const decayMs = 1000;
/** Fractions of time spent stalled at which starvation begins and ends. */
const starvedShare = 0.5;
const recoveredShare = 0.25;

/**
 * Detects when this process gets too little CPU time to coordinate. A starved process stalls
 * repeatedly, too briefly to be marked down, and each write waits through several stalls. A single
 * stall does not count. Neither does a long CPU-bound tick, because another coordinator would have
 * to do the same work.
 */
class StarvationDetector {
  #checkedAtMs: number;
  #cpuMs: number;
  #stalledShare = 0;
  #isStarved = false;

  /** `nowMs` is monotonic time, and `cpuMs` is the CPU time that the process has used so far. */
  constructor(nowMs: number, cpuMs: number) {
    this.#checkedAtMs = nowMs;
    this.#cpuMs = cpuMs;
  }

  get isStarved(): boolean {
    return this.#isStarved;
  }

  workedMs(nowMs: number, cpuMs: number): number {
    return Math.min(nowMs - this.#checkedAtMs, cpuMs - this.#cpuMs);
  }

  /** Takes a sample. Call it at intervals much shorter than a stall. */
  check(nowMs: number, cpuMs: number): void {
    const elapsedMs = nowMs - this.#checkedAtMs;
    const stalledMs = elapsedMs - (cpuMs - this.#cpuMs);
    this.#checkedAtMs = nowMs;
    this.#cpuMs = cpuMs;
    if (elapsedMs <= 0) return;
    const share = stalledMs < minStallMs ? 0 : stalledMs / elapsedMs;
    const weight = 1 - Math.exp(-Math.min(elapsedMs, maxStallMs) / decayMs);
    this.#stalledShare += (share - this.#stalledShare) * weight;
    this.#isStarved = this.#stalledShare > (this.#isStarved ? recoveredShare : starvedShare);
  }
}

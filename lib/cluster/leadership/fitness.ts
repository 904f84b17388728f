/**
 * Decides whether this node should step down because other owners would coordinate its keys faster.
 * That is the case if it is starved of CPU (`StarvationDetector`), has high latency to all peers
 * (`remoteness.ts`) or is still loading data after startup (`catch-up.ts`).
 *
 * Only one member steps down at a time. Otherwise, if all were slow, the remaining members would
 * soon carry the entire load. A random delay determines which goes first.
 */
import type { System } from '../../base/runtime/ports.ts';

export interface FitnessPorts {
  readonly system: Pick<System, 'clock' | 'random'>;
  /** True if this node's network latency makes another member a faster coordinator. */
  isRemote(): boolean;
  /** True if writes would have to wait for data that this node is still loading after startup. */
  isBehind(): boolean;
  /** True if all other members are coordinating and can take over this node's keys. */
  isSpare(): boolean;
  countOthers(): number;
}

export class Fitness {
  readonly #ports: FitnessPorts;
  readonly #starvation: Starvation;
  /** True if the node has not coordinated since startup because it is still catching up. */
  #catchesUp = false;
  /** Number of checks left before this slow node steps down. Undefined if it is not going to. */
  #looksLeft: number | undefined;

  constructor(ports: FitnessPorts) {
    this.#ports = ports;
    const { clock } = ports.system;
    this.#starvation = new Starvation(clock.monotonicMs(), clock.cpuMs());
  }

  get isRelieved(): boolean {
    return this.#looksLeft === 0;
  }

  /**
   * Call once at startup. Returns true if other members should keep coordinating until this node
   * catches up.
   */
  begin(): boolean {
    this.#catchesUp = this.#ports.isBehind() && this.#ports.isSpare();
    if (this.#catchesUp) this.#looksLeft = 0;
    return this.#catchesUp;
  }

  /** Re-evaluates whether to step down. Call it periodically. */
  look(): void {
    const { clock, random } = this.#ports.system;
    const isRemote = this.#ports.isRemote();
    this.#catchesUp &&= this.#ports.isBehind();
    this.#starvation.look(clock.monotonicMs(), clock.cpuMs());
    const isSlow = this.#starvation.lasts || isRemote || this.#catchesUp;
    if (!isSlow || !this.#ports.isSpare()) this.#looksLeft = undefined;
    else if (this.#looksLeft === undefined) {
      this.#looksLeft = random.below(this.#ports.countOthers());
    } else if (this.#looksLeft > 0) this.#looksLeft -= 1;
  }
}

/** Shorter stalls are ignored, because they affect every node on a busy machine. */
const standstillMsMin = 200;
/** Caps the weight of a single stall in the moving average. */
const standstillMsMax = 500;
/**
 * Time constant of the moving average: a sample this old has about a third of its original weight.
 */
const memoryMs = 1000;
/** Fractions of time spent stalled at which starvation begins and ends. */
const starvedShare = 0.5;
const recoveredShare = 0.25;

/**
 * Detects when this process gets too little CPU time to coordinate. A starved process stalls
 * repeatedly, too briefly to be marked down, and each write waits through several stalls. A single
 * stall does not count. Neither does a long CPU-bound tick, because another coordinator would have
 * to do the same work.
 */
class Starvation {
  #lookedAtMs: number;
  #usedMs: number;
  #share = 0;
  #lasts = false;

  /** `nowMs` is monotonic time, and `cpuMs` is the CPU time that the process has used so far. */
  constructor(nowMs: number, usedMs: number) {
    this.#lookedAtMs = nowMs;
    this.#usedMs = usedMs;
  }

  get lasts(): boolean {
    return this.#lasts;
  }

  /** Takes a sample. Call it at intervals much shorter than a stall. */
  look(nowMs: number, usedMs: number): void {
    const passedMs = nowMs - this.#lookedAtMs;
    const stoodMs = passedMs - (usedMs - this.#usedMs);
    this.#lookedAtMs = nowMs;
    this.#usedMs = usedMs;
    if (passedMs <= 0) return;
    const share = stoodMs < standstillMsMin ? 0 : stoodMs / passedMs;
    const weight = 1 - Math.exp(-Math.min(passedMs, standstillMsMax) / memoryMs);
    this.#share += (share - this.#share) * weight;
    this.#lasts = this.#share > (this.#lasts ? recoveredShare : starvedShare);
  }
}

/**
 * A simulation whose clients record a history, which is then checked for linearizability against
 * the sequential Redis model.
 */

import { Deferred } from '../../lib/base/maybe-promise.ts';
import { DoubleReply } from '../../lib/redis/resp/reply.ts';
import { checkLinearizability, formatFinding } from '../linearizability/checker.ts';
import { formatOperation, type Reply } from '../linearizability/history.ts';
import { type Connection, HistoryRecorder } from '../linearizability/recorder.ts';
import { injectFault } from './linear-faults.ts';
import type { LinearAction, LinearPlan } from './linear-plan.ts';
import { describeError } from './requests.ts';
import { type ShrinkResult, shrinkBy } from './shrink.ts';
import type { SimConnection } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { SloppyWatch } from './sloppy-watch.ts';

/** Generous time limit for all requests to complete. */
const timeoutMs = 20_000;
const reconnectMs = 5;
const breaksAllLinksMs = 500;
/** Number of seeds with which each shrunken plan is tried. */
const seedsPerCandidate = 12;
/** Tolerated TTL error, which depends on how precisely the nodes agree on ring time. */
const clockErrorMs = { exact: 2, skewed: 10 };

export async function simulateLinear(plan: LinearPlan): Promise<SimOutcome> {
  const { seed, trouble, mix, offsetsMs, appendfsync, fencedN, mayFail, mayGoSloppy } = plan;
  const n = fencedN ?? 3;
  const ring = new SimRing(seed, {
    nodes: offsetsMs.length,
    offsetsMs,
    machines: offsetsMs.length + 1,
    quorum: [n, (n + 1) / 2, (n + 1) / 2],
    directives: {
      partitions: '8',
      appendfsync,
      'quorum-strict': fencedN && !mayGoSloppy ? 'yes' : 'no',
    },
  });
  const failures: string[] = [];
  const unhandled = (error: unknown): void => {
    failures.push(`fault: ${describeError(error)}`);
  };
  process.on('unhandledRejection', unhandled);
  const startedMs = ring.time.nowMs;
  const recorder = new HistoryRecorder(() => ring.time.nowMs);
  const hasFallbacks = offsetsMs.length > n || plan.actions.some(({ kind }) => kind === 'join');
  const sloppy = mayGoSloppy ? new SloppyWatch(hasFallbacks) : undefined;
  try {
    await ring.bootstrap();
    const runner = new PlanRunner(ring, plan, recorder);
    for (const action of plan.actions) void runner.runFault(action);
    await runner.finish();
    sloppy?.stop();
    failures.push(...(sloppy?.failures ?? []));
    if (sloppy?.keys.size && keepsMajorities(plan))
      failures.push(`a single fault made a write to ${[...sloppy.keys]} sloppy`);
    if (mayFail && [...runner.failedNodes].some((node) => !mayFail.includes(node)))
      failures.push(`a healthy node failed a request: ${[...recorder.troubles.keys()]}`);
    const lastReply = JSON.stringify(recorder.operations.at(-1)?.reply);
    if (lastReply !== (plan.lastReply ?? lastReply))
      failures.push(`the last reply was ${lastReply}`);
    if (fencedN) await requireRecovery(ring, plan);
  } catch (error) {
    unhandled(error);
  } finally {
    sloppy?.stop();
    process.off('unhandledRejection', unhandled);
  }
  const hasFaults = plan.actions.length > 0;
  const counts = new Map<string, number>([[`histories, ${trouble}`, 1]]);
  for (const [text, count] of recorder.troubles) {
    const name = `${trouble}: ${text.split(' ')[0]}`;
    counts.set(name, (counts.get(name) ?? 0) + count);
    if (!hasFaults) failures.push(`refused: ${text}`);
  }
  const { findings } = checkLinearizability(recorder.operations, {
    epochMs: ring.time.wallMs - ring.time.nowMs,
    errorMs: trouble === 'clocks' ? clockErrorMs.skewed : clockErrorMs.exact,
    wallErrorMs: clockErrorMs.exact + Math.max(...offsetsMs.map(Math.abs)),
  });
  if (sloppy?.keys.size) counts.set('histories with sloppy writes', 1);
  for (const finding of findings) {
    if (finding.keys.some((key) => sloppy?.keys.has(key))) continue;
    const name = `${finding.verdict}, ${trouble}, ${mix}`;
    counts.set(name, (counts.get(name) ?? 0) + 1);
    // Overlapping faults can leave too many uncertain writes for the search. Such runs are counted.
    if (trouble === 'fencing' && finding.verdict === 'undecided') continue;
    failures.push(`${finding.verdict} (${trouble}, ${mix}): ${formatFinding(finding)}`);
  }
  for (const operation of recorder.operations) ring.trace.addToHash(formatOperation(operation));
  return {
    ...{ seed, failures, counts },
    trace: ring.trace.lines,
    hash: ring.trace.digest(),
    events: ring.time.eventsRun,
    virtualMs: ring.time.nowMs - startedMs,
  };
}

/**
 * True if no node can reach a fallback while it misses most owners. A short isolation is an exception,
 * because it breaks only the connections that carry data meanwhile.
 */
function keepsMajorities({ actions, trouble }: LinearPlan): boolean {
  const isShortIsolation = ({ forMs, kind }: LinearAction) =>
    kind === 'isolate' && forMs < breaksAllLinksMs;
  return trouble === 'failover' && !actions.some(isShortIsolation);
}

/** Once the faults have ended, no proposal may block the keys. */
function requireRecovery(ring: SimRing, { actions, operations }: LinearPlan): Promise<void> {
  const node = actions.some((action) => action.kind === 'leave' && action.node === 0) ? 1 : 0;
  const key = operations[0]?.request.commands[0]?.[1] ?? '';
  const isUsable = async () =>
    (await ring.run(node, 'SET', key, 'last')) === '+OK' &&
    (await ring.run(node, 'GET', key)) === 'last';
  return ring.until(isUsable, timeoutMs, 'the keys are usable again');
}

/** Returns the smallest plan that fails in the same way, or undefined if the plan passes. */
export function shrinkLinear(plan: LinearPlan): Promise<ShrinkResult<LinearPlan> | undefined> {
  return shrinkBy(plan, {
    run: simulateLinear,
    // Removing a request changes all message timings, so try several seeds.
    variants: (one) =>
      Array.from({ length: seedsPerCandidate }, (_, at) => ({ ...one, seed: one.seed + at })),
    simplifications: [
      (one) => ({ ...one, offsetsMs: one.offsetsMs.map(() => 0) }),
      (one) => ({ ...one, appendfsync: 'everysec' }),
      (one) => ({ ...one, operations: one.operations.map((step) => ({ ...step, thinkMs: 0 })) }),
    ],
  });
}

/** Runs the clients of a plan and injects its faults. */
class PlanRunner {
  /** The nodes at which a request has failed. */
  readonly failedNodes = new Set<number>();
  readonly #ring: SimRing;
  readonly #plan: LinearPlan;
  readonly #recorder: HistoryRecorder;
  readonly #links = new Set<ClientLink>();
  /** Number of scheduled faults that have not ended yet. */
  #pendingFaults = 0;
  #activeClients = 0;

  constructor(ring: SimRing, plan: LinearPlan, recorder: HistoryRecorder) {
    this.#ring = ring;
    this.#plan = plan;
    this.#recorder = recorder;
    for (const [client, node] of plan.clients.entries()) void this.#runClient(client, node);
  }

  async finish(): Promise<void> {
    const isDone = (): boolean => this.#activeClients === 0 && this.#pendingFaults === 0;
    await this.#ring.until(isDone, timeoutMs, 'every request is answered');
  }

  async runFault(action: LinearAction): Promise<void> {
    this.#pendingFaults += 1;
    await this.#sleep(action.atMs);
    const undo = await injectFault(this.#ring, action, () => {
      for (const link of this.#links) if (link.node === action.node) link.close();
    });
    await this.#sleep(action.forMs);
    await undo();
    this.#pendingFaults -= 1;
  }

  async #runClient(client: number, node: number): Promise<void> {
    this.#activeClients += 1;
    let link: ClientLink | undefined;
    const { time } = this.#ring;
    const startMs = time.nowMs;
    for (const { client: own, atMs = 0, thinkMs, request } of this.#plan.operations) {
      if (own !== client) continue;
      await this.#sleep(Math.max(thinkMs, startMs + atMs - time.nowMs));
      link ??= await this.#connect(node);
      if (link === undefined) break;
      if (await this.#recorder.perform(link, { client, node }, request)) continue;
      this.failedNodes.add(node);
      this.#links.delete(link);
      link = undefined;
    }
    this.#activeClients -= 1;
  }

  /** Returns undefined if the node has left the ring, and so cannot start again. */
  async #connect(node: number): Promise<ClientLink | undefined> {
    const leaves = this.#plan.actions.some(
      (action) => action.kind === 'leave' && action.node === node,
    );
    while (!this.#ring.at(node).isUp) {
      if (leaves) return undefined;
      await this.#sleep(reconnectMs);
    }
    const link = new ClientLink(this.#ring, node);
    this.#links.add(link);
    return link;
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#ring.time.timers().after(ms, resolve);
    });
  }
}

const closed = new Error('the connection is closed');

/** A client connection that closes when its node stops. */
class ClientLink implements Connection {
  readonly node: number;
  readonly #ring: SimRing;
  readonly #connection: SimConnection;
  readonly #waiting = new Set<Deferred<Reply>>();
  #isClosed = false;

  constructor(ring: SimRing, node: number) {
    this.node = node;
    this.#ring = ring;
    this.#connection = ring.connect(node);
  }

  send(words: readonly string[]): Deferred<Reply> {
    const result = new Deferred<Reply>();
    if (this.#isClosed) {
      result.reject(closed);
      return result;
    }
    this.#waiting.add(result);
    this.#ring.at(this.node).deliver(() => {
      this.#connection.send(...words).listen(
        (reply) => {
          this.#waiting.delete(result);
          result.resolve(replyOf(reply));
        },
        (error) => result.reject(error),
      );
    });
    return result;
  }

  close(): void {
    this.#isClosed = true;
    for (const result of this.#waiting) result.reject(closed);
    this.#waiting.clear();
  }
}

/** Converts a reply to the history format, in which a status reply is an ordinary string. */
function replyOf(reply: unknown): Reply {
  if (Array.isArray(reply)) return reply.map(replyOf);
  if (typeof reply === 'bigint') return Number(reply);
  if (reply === '*nil') return null;
  if (reply instanceof DoubleReply) return String(reply.value);
  return typeof reply === 'string' ? reply.replace(/^\+/, '') : (reply as Reply);
}

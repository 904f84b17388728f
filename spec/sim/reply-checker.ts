/**
 * Checks each reply against the contents of the disks at the moment it arrives:
 *
 *   I1     an acknowledged write is on W nodes
 *   I15    a refused operation stores nothing, and every value read was written by a client
 *   I16    an expired value is never returned
 *   I22    every request succeeds in a healthy ring
 *   I26    a read returns a complete value that was written, even under disk faults
 *   reads  at least R owners or hint holders were reachable during a successful read
 *   WAIT   the count never exceeds the replicas that hold all of the connection's writes
 *   watch  in a healthy ring, no two compare-and-set operations replace the same value
 *   scan   a complete scan returns every key that existed throughout, and no key twice
 */

import { coversDot } from '../../lib/model/causal/version-vector.ts';
import type { CheckerContext, OperationHistory } from './checker-context.ts';
import type { TrackedOperation } from './checker-deps.ts';
import { operationIdsIn } from './key-history.ts';
import { isOverwrittenInBatch, isReplacedInProposal } from './overlaid.ts';
import type { SimPlan } from './plan-types.ts';
import { ReadYourWritesChecker } from './read-your-writes.ts';
import { formatReply, isError, keysWrittenBy } from './requests.ts';
import { isHarmless } from './ring-changes.ts';
import { mayBeOrdered } from './unfenced.ts';

/** Errors that are legitimate in a healthy ring. Some plans skew the clocks by seconds. */
const healthyErrors =
  /^-(UNCERTAIN .* first error: )?(ERR value is not|ERR no such key|TOOMANYSIBLINGS|\w+ the clock of)/;

/** Time allowed for peers to see a newly joined node as up. */
const servesWithinMs = 600;
/** Time within which even the slowest disk completes a write. */
const maxDiskDelayMs = 5000;

export class ReplyChecker {
  readonly #checks: CheckerContext;
  readonly #history: OperationHistory;
  readonly #order: ReadYourWritesChecker;
  readonly #isHealthy: boolean;
  readonly #w: number;
  readonly #hasClockFaults: boolean;
  readonly #hasSlowDisks: boolean;
  readonly #isOrdered: boolean;
  /** For each key, the values that an acknowledged compare-and-set has replaced. */
  readonly #exchanged = new Map<string, Set<unknown>>();

  constructor(checks: CheckerContext, history: OperationHistory, plan: SimPlan) {
    this.#checks = checks;
    this.#history = history;
    [, , this.#w] = plan.quorum;
    this.#hasClockFaults = plan.actions.some(({ fault }) => fault.kind === 'clock');
    this.#isOrdered = mayBeOrdered(plan);
    this.#hasSlowDisks = plan.actions.some(({ fault }) => fault.kind === 'slow-disk');
    this.#order = new ReadYourWritesChecker(checks, history);
    const { lose, loseAnswer, repeat, delay } = plan.chaos;
    this.#isHealthy =
      plan.actions.every(({ fault }) => isHarmless(fault)) &&
      lose + loseAnswer + repeat + delay === 0;
  }

  check(running: TrackedOperation): void {
    const { state, reply } = running;
    if (isError(reply)) this.#checkError(running, reply);
    else if (state === 'acknowledged') this.#checkSuccess(running);
    if (state === 'refused') this.#checkRefusal(running);
  }

  /**
   * Checks that no earlier compare-and-set replaced the same value, `seen`. Connections that track
   * contexts are exempt: their transactions run on the receiving node, and conflicts become
   * siblings.
   */
  checkExchange({ operation, r, w, tracks }: TrackedOperation, seen: unknown): void {
    if (tracks) return;
    const { key, id } = operation;
    const values = this.#exchanged.get(key) ?? new Set();
    const n = this.#checks.layouts.maxN;
    const isGuaranteed = this.#isHealthy && !this.#history.anyFlush && r + w > n && 2 * w > n;
    if (
      isGuaranteed &&
      values.has(seen) &&
      this.#history.changesOf(key).every(({ w: other }) => 2 * other > n)
    ) {
      this.#checks.reportViolation(
        'watch',
        `#${id} is the second operation to replace ${formatReply(seen)} in ${key}`,
      );
    }
    values.add(seen);
    this.#exchanged.set(key, values);
  }

  #checkError({ operation, isStalled }: TrackedOperation, reply: string): void {
    const { id, kind } = operation;
    if (
      this.#isHealthy &&
      !isStalled &&
      !healthyErrors.test(reply) &&
      !this.#isCausedByJoin(reply)
    ) {
      this.#checks.reportViolation('I22', `#${id} ${kind} failed in a healthy ring: ${reply}`);
    }
    if (reply.startsWith('-BADCONTEXT')) this.#checks.reportViolation('I9', `#${id}: ${reply}`);
  }

  /**
   * True for an availability error just after a join. New members take a moment to start serving,
   * some quorums depend on them, and some plans use very short timeouts.
   */
  #isCausedByJoin(reply: string): boolean {
    const { layouts, ring } = this.#checks;
    const isUnavailable = /^-(UNAVAILABLE|CLUSTERDOWN|UNCERTAIN)/.test(reply);
    return isUnavailable && ring.time.nowMs - layouts.grewAtMs < servesWithinMs;
  }

  /** Checks that a refused operation has stored nothing so far. The ledger catches later writes. */
  #checkRefusal(running: TrackedOperation): void {
    const { operation } = running;
    const { ledger, reportViolation } = this.#checks;
    for (const key of keysWrittenBy(operation)) {
      const [write] = ledger.historyOf(key).writesOf(operation.id);
      if (write !== undefined) {
        reportViolation('I15', `#${operation.id} was refused but wrote '${write.text}' to ${key}`);
      }
    }
    if (operation.kind === 'rename' || operation.kind === 'copy') this.#checkNoCopy(running);
  }

  /** Checks that a refused RENAME or COPY did not write its destination. */
  #checkNoCopy(running: TrackedOperation): void {
    const { key, other, id } = running.operation;
    const { ledger, reportViolation } = this.#checks;
    const others = this.#history.changesOf(other).filter((change) => {
      return change !== running && change.endedAtMs >= running.startedAtMs;
    });
    if (others.length > 0) return;
    const copy = ledger.historyOf(other).writes.find(({ text, firstSeenAtMs }) => {
      return firstSeenAtMs > running.startedAtMs && text !== '' && this.#wasIn(key, text);
    });
    if (copy !== undefined) {
      reportViolation('I15', `#${id} was refused but wrote '${copy.text}' to ${other}`);
    }
  }

  #wasIn(key: string, text: string): boolean {
    return this.#checks.ledger.historyOf(key).writes.some((write) => write.text === text);
  }

  #checkSuccess(running: TrackedOperation): void {
    const { operation, reply } = running;
    const { key, other, kind } = operation;
    switch (kind) {
      case 'get':
        this.#checkRead(running, key, typeof reply === 'string' ? [reply] : []);
        this.#checkValue(running, reply);
        this.#order.checkRead(running, key, typeof reply === 'string' ? reply : undefined);
        break;
      case 'mget':
        for (const [at, value] of (reply as (string | null)[]).entries()) {
          const name = at === 0 ? key : other;
          this.#checkRead(running, name, value === null ? [] : [value]);
          this.#order.checkRead(running, name, value ?? undefined);
        }
        break;
      case 'dyn-get':
        this.#checkRead(running, key, (reply as [string, string[]])[1]);
        break;
      case 'dyn-del':
        this.#checkRemoval(running);
        break;
      case 'incr':
        this.#order.checkCounter(running);
        break;
      case 'wait':
        this.#checkWait(running, Number(reply));
        break;
      case 'scan':
      case 'keys':
        this.#checkScan(running, reply as string[]);
        break;
      default:
        for (const name of keysWrittenBy(operation)) this.#checkWrite(running, name);
        break;
    }
  }

  #checkRead(running: TrackedOperation, key: string, values: readonly string[]): void {
    const { id } = running.operation;
    const { reportViolation, copies, layouts } = this.#checks;
    for (const operation of values.flatMap(operationIdsIn)) {
      const state = this.#history.stateOf(operation);
      if (state === undefined || state === 'refused') {
        reportViolation(
          'I15',
          `#${id} read the value of operation #${operation}, which is ${state ?? 'unknown'}`,
        );
      }
    }
    const hinted = new Set([...running.hintHolders, ...copies.hintHolders(key)]);
    const eligible = [...running.reachable].filter((node) => {
      return hinted.has(node) || layouts.ownersOf(key).includes(node);
    });
    const r = Math.min(running.r, running.n);
    if (eligible.length < r && key === running.operation.key) {
      reportViolation(
        'reads',
        `#${id} was answered by at most ${eligible.length} of ${r} replicas`,
      );
    }
  }

  /**
   * Checks that a returned value was written and has not expired, allowing for clock skew. Expiry
   * is not checked in runs with clock faults.
   */
  #checkValue(
    { operation, startedAtMs, nodesWithDataLoss }: TrackedOperation,
    reply: unknown,
  ): void {
    const { ledger, ring, reportViolation } = this.#checks;
    if (typeof reply !== 'string') return;
    const writes = ledger.historyOf(operation.key).writes.filter(({ text }) => text === reply);
    const isKnown = writes.length > 0 || this.#isMergedCount(operation.key, reply);
    if (!isKnown && nodesWithDataLoss.size === 0) {
      reportViolation(
        'I26',
        `#${operation.id} read ${formatReply(reply)} from ${operation.key}, which was never written`,
      );
    }
    if (this.#hasClockFaults) return;
    const { nowMs, wallMs } = ring.time;
    const expiryCutoffMs = wallMs - (nowMs - startedAtMs) - ring.clockErrorMs;
    const isExpired = writes.every(
      ({ expireAtMs }) => expireAtMs > 0 && expireAtMs < expiryCutoffMs,
    );
    if (writes.length > 0 && isExpired) {
      reportViolation(
        'I16',
        `#${operation.id} read the expired value ${formatReply(reply)} from ${operation.key}`,
      );
    }
  }

  /** Concurrent increments on several nodes add up to a total that no single write contains. */
  #isMergedCount(key: string, reply: string): boolean {
    const { writes } = this.#checks.ledger.historyOf(key);
    if (new Set(writes.map(({ dot }) => dot.actor)).size < 2) return false;
    const sent = this.#history.changesOf(key).filter(({ operation }) => operation.kind === 'incr');
    return /^[1-9]\d*$/.test(reply) && Number(reply) <= sent.length;
  }

  #checkWrite(running: TrackedOperation, key: string): void {
    const { id } = running.operation;
    const { ledger, copies, transitions, reportViolation, mark } = this.#checks;
    const writes = ledger.historyOf(key).writesOf(id);
    if (writes.some(({ madeInHint }) => madeInHint)) mark('write coordinated by a fallback');
    if (this.#history.isFlushed(writes)) return;
    const isReplaced = (): boolean =>
      isOverwrittenInBatch(ledger, this.#history, id, key) ||
      (this.#isOrdered && isReplacedInProposal(ledger, this.#history, id, key));
    if (writes.length === 0 && isReplaced()) {
      mark('acknowledged as replaced within one write');
      return;
    }
    if (writes.length === 0 && this.#hasSlowDisks) {
      this.#checkWriteLater(id, key);
      return;
    }
    const counts = writes.map((write) => {
      return new Set([...copies.holders(key, write), ...running.nodesWithDataLoss]).size;
    });
    const replicaCount = Math.max(0, ...counts);
    const w = Math.min(running.w, running.n);
    if (replicaCount < w)
      reportViolation(
        'I1',
        `#${id} was acknowledged with ${replicaCount} of ${w} copies of ${key}`,
      );
    transitions.checkAcknowledged(running, key, writes);
  }

  /**
   * Defers the check of an acknowledged write that is on no disk yet. A superseding write may reach
   * W disks first, but the original must eventually reach its coordinator's disk unless the process
   * exits.
   */
  #checkWriteLater(id: number, key: string): void {
    const { ring, ledger, reportViolation, mark } = this.#checks;
    const countIncarnations = (): number =>
      ring.machines.reduce((sum, { incarnation }) => sum + incarnation, 0);
    const lives = countIncarnations();
    mark('acknowledged write superseded before reaching a disk');
    ring.time.timers().after(maxDiskDelayMs, () => {
      if (ledger.historyOf(key).writesOf(id).length > 0 || countIncarnations() !== lives) return;
      if (isOverwrittenInBatch(ledger, this.#history, id, key)) return;
      reportViolation('I1', `#${id} on ${key} was acknowledged but never reached a disk`);
    });
  }

  #checkRemoval(running: TrackedOperation): void {
    const { id, key } = running.operation;
    const context = running.removal;
    const { copies, reportViolation } = this.#checks;
    if (context.length === 0) return;
    const deletedCount = new Set([
      ...copies.nodesWithDelete(key, context),
      ...running.nodesWithDataLoss,
    ]).size;
    const w = Math.min(running.w, running.n);
    if (deletedCount < w)
      reportViolation(
        'I1',
        `delete #${id} was acknowledged while on only ${deletedCount} of ${w} nodes`,
      );
  }

  #checkWait({ operation, connection }: TrackedOperation, count: number): void {
    const { ledger, copies, reportViolation, layouts } = this.#checks;
    const { maxN } = layouts;
    if (count > maxN - 1)
      reportViolation('WAIT', `#${operation.id} reported ${count} other replicas with N = ${maxN}`);
    if (this.#history.anyDataLoss || this.#history.anyFlush) return;
    for (const key of ledger.keys.keys()) {
      const history = ledger.historyOf(key);
      for (const change of this.#history.changesOf(key)) {
        if (change.connection !== connection || change.state !== 'acknowledged') continue;
        if (change.operation.id > operation.id || !keysWrittenBy(change.operation).includes(key))
          continue;
        const held = history
          .writesOf(change.operation.id)
          .filter(({ dot }) => !coversDot(history.purged, dot))
          .map((write) => copies.holders(key, write).length);
        const replicaCount = Math.max(0, ...held);
        if (held.length > 0 && replicaCount < count + 1) {
          const written = `#${change.operation.id} on ${key}`;
          reportViolation(
            'WAIT',
            `#${operation.id} reported ${count} other replicas, but ${written} is on ${replicaCount} nodes`,
          );
        }
      }
    }
  }

  #checkScan({ operation }: TrackedOperation, found: readonly string[]): void {
    const { reportViolation, copies, layouts, mark } = this.#checks;
    const { id } = operation;
    const names = new Set(found);
    mark('complete scan');
    if (names.size < found.length)
      reportViolation('scan', `#${id} returned a key twice: ${found.join(' ')}`);
    for (const key of this.#history.anyFlush ? [] : this.#history.coldKeys) {
      if (names.has(key)) continue;
      const owners = layouts.ownersOf(key).filter((node) => copies.isHeldBy(node, key));
      if (owners.length >= this.#w)
        reportViolation('scan', `#${id} missed ${key}, which is on ${owners.length} owners`);
    }
    for (const key of names) {
      const isKnown = this.#history.coldKeys.includes(key);
      if (!isKnown && this.#history.changesOf(key).length === 0) {
        reportViolation('I15', `#${id} returned ${key}, which was never written`);
      }
    }
  }
}

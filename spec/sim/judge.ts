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
import { operationsIn } from './dots.ts';
import { OrderJudge } from './order.ts';
import { isOverlaid } from './overlaid.ts';
import type { Plan } from './plan.ts';
import { isError, shown, writtenBy } from './requests.ts';
import { isHarmless } from './ring-changes.ts';
import type { History, Referee, Running } from './running.ts';

/** Errors that are legitimate in a healthy ring. Some plans skew the clocks by seconds. */
const healthyErrors =
  /^-(UNCERTAIN .* first error: )?(ERR value is not|ERR no such key|TOOMANYSIBLINGS|\w+ the clock of)/;

/** Time allowed for peers to see a newly joined node as up. */
const servesWithinMs = 600;
/** Time within which even the slowest disk completes a write. */
const diskPatienceMs = 5000;

export class Judge {
  readonly #referee: Referee;
  readonly #history: History;
  readonly #order: OrderJudge;
  readonly #isHealthy: boolean;
  readonly #w: number;
  readonly #hasClockFaults: boolean;
  readonly #hasSlowDisks: boolean;
  /** For each key, the values that an acknowledged compare-and-set has replaced. */
  readonly #exchanged = new Map<string, Set<unknown>>();

  constructor(referee: Referee, history: History, plan: Plan) {
    this.#referee = referee;
    this.#history = history;
    [, , this.#w] = plan.quorum;
    this.#hasClockFaults = plan.actions.some(({ fault }) => fault.kind === 'clock');
    this.#hasSlowDisks = plan.actions.some(({ fault }) => fault.kind === 'slow-disk');
    this.#order = new OrderJudge(referee, history);
    const { lose, loseAnswer, repeat, delay } = plan.chaos;
    this.#isHealthy =
      plan.actions.every(({ fault }) => isHarmless(fault)) &&
      lose + loseAnswer + repeat + delay === 0;
  }

  judge(running: Running): void {
    const { state, reply } = running;
    if (isError(reply)) this.#judgeError(running, reply);
    else if (state === 'acknowledged') this.#judgeSuccess(running);
    if (state === 'refused') this.#judgeRefusal(running);
  }

  /**
   * Checks that no earlier compare-and-set replaced the same value, `seen`. Connections that track
   * contexts are exempt: their transactions run on the receiving node, and conflicts become
   * siblings.
   */
  judgeExchange({ operation, r, w, tracks }: Running, seen: unknown): void {
    if (tracks) return;
    const { key, id } = operation;
    const values = this.#exchanged.get(key) ?? new Set();
    const n = this.#referee.layouts.mostN;
    const isSure = this.#isHealthy && !this.#history.anyFlush && r + w > n && 2 * w > n;
    if (
      isSure &&
      values.has(seen) &&
      this.#history.changesOf(key).every(({ w: other }) => 2 * other > n)
    ) {
      this.#referee.complain(
        'watch',
        `#${id} is the second operation to replace ${shown(seen)} in ${key}`,
      );
    }
    values.add(seen);
    this.#exchanged.set(key, values);
  }

  #judgeError({ operation, hindered }: Running, reply: string): void {
    const { id, kind } = operation;
    if (this.#isHealthy && !hindered && !healthyErrors.test(reply) && !this.#isNew(reply)) {
      this.#referee.complain('I22', `#${id} ${kind} failed in a healthy ring: ${reply}`);
    }
    if (reply.startsWith('-BADCONTEXT')) this.#referee.complain('I9', `#${id}: ${reply}`);
  }

  /**
   * True for an availability error just after a join. New members take a moment to start serving,
   * some quorums depend on them, and some plans use very short timeouts.
   */
  #isNew(reply: string): boolean {
    const { layouts, ring } = this.#referee;
    const isLate = /^-(UNAVAILABLE|CLUSTERDOWN|UNCERTAIN)/.test(reply);
    return isLate && ring.time.nowMs - layouts.grewAtMs < servesWithinMs;
  }

  /** Checks that a refused operation has stored nothing so far. The ledger catches later writes. */
  #judgeRefusal(running: Running): void {
    const { operation } = running;
    const { ledger, complain } = this.#referee;
    for (const key of writtenBy(operation)) {
      const [write] = ledger.historyOf(key).of(operation.id);
      if (write !== undefined) {
        complain('I15', `#${operation.id} was refused but wrote '${write.text}' to ${key}`);
      }
    }
    if (operation.kind === 'rename' || operation.kind === 'copy') this.#judgeNoCopy(running);
  }

  /** Checks that a refused RENAME or COPY did not write its destination. */
  #judgeNoCopy(running: Running): void {
    const { key, other, id } = running.operation;
    const { ledger, complain } = this.#referee;
    const others = this.#history.changesOf(other).filter((change) => {
      return change !== running && change.endedAtMs >= running.begunAtMs;
    });
    if (others.length > 0) return;
    const copy = ledger.historyOf(other).writes.find(({ text, foundAtMs }) => {
      return foundAtMs > running.begunAtMs && text !== '' && this.#wasIn(key, text);
    });
    if (copy !== undefined) {
      complain('I15', `#${id} was refused but wrote '${copy.text}' to ${other}`);
    }
  }

  #wasIn(key: string, text: string): boolean {
    return this.#referee.ledger.historyOf(key).writes.some((write) => write.text === text);
  }

  #judgeSuccess(running: Running): void {
    const { operation, reply } = running;
    const { key, other, kind } = operation;
    switch (kind) {
      case 'get':
        this.#judgeRead(running, key, typeof reply === 'string' ? [reply] : []);
        this.#judgeShown(running, reply);
        this.#order.judgeRead(running, key, typeof reply === 'string' ? reply : undefined);
        break;
      case 'mget':
        for (const [at, value] of (reply as (string | null)[]).entries()) {
          const name = at === 0 ? key : other;
          this.#judgeRead(running, name, value === null ? [] : [value]);
          this.#order.judgeRead(running, name, value ?? undefined);
        }
        break;
      case 'dyn-get':
        this.#judgeRead(running, key, (reply as [string, string[]])[1]);
        break;
      case 'dyn-del':
        this.#judgeRemoval(running);
        break;
      case 'incr':
        this.#order.judgeCount(running);
        break;
      case 'wait':
        this.#judgeWait(running, Number(reply));
        break;
      case 'scan':
      case 'keys':
        this.#judgeScan(running, reply as string[]);
        break;
      default:
        for (const name of writtenBy(operation)) this.#judgeWrite(running, name);
        break;
    }
  }

  #judgeRead(running: Running, key: string, values: readonly string[]): void {
    const { id } = running.operation;
    const { complain, copies, layouts } = this.#referee;
    for (const operation of values.flatMap(operationsIn)) {
      const state = this.#history.stateOf(operation);
      if (state === undefined || state === 'refused') {
        complain(
          'I15',
          `#${id} read the value of operation #${operation}, which is ${state ?? 'unknown'}`,
        );
      }
    }
    const hinted = new Set([...running.hinted, ...copies.hintHolders(key)]);
    const able = [...running.reached].filter((node) => {
      return hinted.has(node) || layouts.ownersOf(key).includes(node);
    });
    const r = Math.min(running.r, running.n);
    if (able.length < r && key === running.operation.key) {
      complain('reads', `#${id} was answered by at most ${able.length} of ${r} replicas`);
    }
  }

  /**
   * Checks that a returned value was written and has not expired, allowing for clock skew. Expiry
   * is not checked in runs with clock faults.
   */
  #judgeShown({ operation, begunAtMs, robbed }: Running, reply: unknown): void {
    const { ledger, ring, complain } = this.#referee;
    if (typeof reply !== 'string') return;
    const writes = ledger.historyOf(operation.key).writes.filter(({ text }) => text === reply);
    if (writes.length === 0 && robbed.size === 0) {
      complain(
        'I26',
        `#${operation.id} read ${shown(reply)} from ${operation.key}, which was never written`,
      );
    }
    if (this.#hasClockFaults) return;
    const { nowMs, wallMs } = ring.time;
    const overMs = wallMs - (nowMs - begunAtMs) - ring.clockErrorMs;
    const isOver = writes.every(({ expireAtMs }) => expireAtMs > 0 && expireAtMs < overMs);
    if (writes.length > 0 && isOver) {
      complain(
        'I16',
        `#${operation.id} read the expired value ${shown(reply)} from ${operation.key}`,
      );
    }
  }

  #judgeWrite(running: Running, key: string): void {
    const { id } = running.operation;
    const { ledger, copies, transitions, complain, mark } = this.#referee;
    const writes = ledger.historyOf(key).of(id);
    if (writes.some(({ madeInHint }) => madeInHint)) mark('write coordinated by a fallback');
    if (this.#history.isFlushed(writes)) return;
    if (writes.length === 0 && isOverlaid(ledger, this.#history, id, key)) {
      mark('acknowledged as replaced within one write');
      return;
    }
    if (writes.length === 0 && this.#hasSlowDisks) {
      this.#judgeUnseen(id, key);
      return;
    }
    const counts = writes.map((write) => {
      return new Set([...copies.holders(key, write), ...running.robbed]).size;
    });
    const most = Math.max(0, ...counts);
    const w = Math.min(running.w, running.n);
    if (most < w) complain('I1', `#${id} was acknowledged with ${most} of ${w} copies of ${key}`);
    transitions.acknowledged(running, key, writes);
  }

  /**
   * Defers the check of an acknowledged write that is on no disk yet. A superseding write may reach
   * W disks first, but the original must eventually reach its coordinator's disk unless the process
   * exits.
   */
  #judgeUnseen(id: number, key: string): void {
    const { ring, ledger, complain, mark } = this.#referee;
    const livesOf = (): number => ring.machines.reduce((sum, { lives }) => sum + lives, 0);
    const lives = livesOf();
    mark('acknowledged write superseded before reaching a disk');
    ring.time.timers().after(diskPatienceMs, () => {
      if (ledger.historyOf(key).of(id).length > 0 || livesOf() !== lives) return;
      if (isOverlaid(ledger, this.#history, id, key)) return;
      complain('I1', `#${id} on ${key} was acknowledged but never reached a disk`);
    });
  }

  #judgeRemoval(running: Running): void {
    const { id, key } = running.operation;
    const context = running.removal;
    const { copies, complain } = this.#referee;
    if (context.length === 0) return;
    const aware = new Set([...copies.aware(key, context), ...running.robbed]).size;
    const w = Math.min(running.w, running.n);
    if (aware < w)
      complain('I1', `delete #${id} was acknowledged while on only ${aware} of ${w} nodes`);
  }

  #judgeWait({ operation, connection }: Running, count: number): void {
    const { ledger, copies, complain, layouts } = this.#referee;
    const { mostN } = layouts;
    if (count > mostN - 1)
      complain('WAIT', `#${operation.id} reported ${count} other replicas with N = ${mostN}`);
    if (this.#history.anyRobbed || this.#history.anyFlush) return;
    for (const key of ledger.keys.keys()) {
      const history = ledger.historyOf(key);
      for (const change of this.#history.changesOf(key)) {
        if (change.connection !== connection || change.state !== 'acknowledged') continue;
        if (change.operation.id > operation.id || !writtenBy(change.operation).includes(key))
          continue;
        const held = history
          .of(change.operation.id)
          .filter(({ dot }) => !coversDot(history.forgotten, dot))
          .map((write) => copies.holders(key, write).length);
        const most = Math.max(0, ...held);
        if (held.length > 0 && most < count + 1) {
          const written = `#${change.operation.id} on ${key}`;
          complain(
            'WAIT',
            `#${operation.id} reported ${count} other replicas, but ${written} is on ${most} nodes`,
          );
        }
      }
    }
  }

  #judgeScan({ operation }: Running, found: readonly string[]): void {
    const { complain, copies, layouts, mark } = this.#referee;
    const { id } = operation;
    const names = new Set(found);
    mark('complete scan');
    if (names.size < found.length)
      complain('scan', `#${id} returned a key twice: ${found.join(' ')}`);
    for (const key of this.#history.anyFlush ? [] : this.#history.coldKeys) {
      if (names.has(key)) continue;
      const owners = layouts.ownersOf(key).filter((node) => copies.isHeldBy(node, key));
      if (owners.length >= this.#w)
        complain('scan', `#${id} missed ${key}, which is on ${owners.length} owners`);
    }
    for (const key of names) {
      const isKnown = this.#history.coldKeys.includes(key);
      if (!isKnown && this.#history.changesOf(key).length === 0) {
        complain('I15', `#${id} returned ${key}, which was never written`);
      }
    }
  }
}

/**
 * The simulated clients. Each client sends its groups of operations in order, keeps one connection
 * per node and remembers the causal contexts that it receives. This file issues operations and
 * records their outcomes; reply-checker.ts checks each reply as it arrives.
 */

import type { Timer } from '../../lib/base/runtime/interfaces.ts';
import type { VersionVector } from '../../lib/model/causal/version-vector.ts';
import type { CheckerContext, OperationHistory } from './checker-context.ts';
import type { TrackedOperation } from './checker-deps.ts';
import { decodeContextVector } from './context-text.ts';
import type { IssuedOperations } from './ledger.ts';
import type { SimPlan } from './plan-types.ts';
import { ReplyChecker } from './reply-checker.ts';
import {
  classifyReply,
  commandFor,
  describeError,
  formatReply,
  isError,
  keysChangedBy,
  keysWrittenBy,
  type OperationState,
  timeoutMultiplier,
  waitTimeoutMs,
} from './requests.ts';
import type { CommandArg, SimConnection } from './sim-connection.ts';
import type { Operation, OperationKind } from './workload.ts';

/** Grace period beyond `request-timeout-ms` before a reply counts as missing. */
const marginMs = 250;
/** Maximum number of pages that a SCAN is expected to need. */
const maxPages = 40;

/** How long a request may wait for slot locks, in multiples of the request timeout. */
const lockWaitTimeouts = 4;

const atMostOnceKinds = new Set<OperationKind>(['dyn-put', 'setnx', 'append', 'incr', 'msetnx']);

export class SimClients implements IssuedOperations, OperationHistory {
  readonly #plan: SimPlan;
  readonly #quorum: readonly [r: number, w: number];
  readonly #running = new Map<number, TrackedOperation>();
  readonly #changes = new Map<string, TrackedOperation[]>();
  readonly #connections = new Map<string, SimConnection>();
  readonly #contexts = new Map<string, string[]>();
  /** Nodes that have a running clone, which may receive messages meant for the original. */
  readonly cloned = new Set<number>();
  readonly #increments = new Map<string, number>();
  readonly #onEnd = new Map<number, () => void>();
  #checkers: { readonly checks: CheckerContext; readonly checker: ReplyChecker } | undefined;
  #remaining = 0;
  anyFlush = false;
  /** Nodes that have lost data. */
  readonly nodesWithDataLoss = new Set<number>();
  /** Number of operations by outcome. */
  readonly outcomeCounts = { acknowledged: 0, refused: 0, uncertain: 0, skipped: 0 };

  constructor(plan: SimPlan) {
    this.#plan = plan;
    const [, r, w] = plan.quorum;
    this.#quorum = [r, w];
  }

  get anyDataLoss(): boolean {
    return this.nodesWithDataLoss.size > 0;
  }

  get open(): number {
    return this.#remaining;
  }

  get keys(): string[] {
    const names = this.#plan.operations.flatMap(({ key, other }) => [key, other]);
    return [...new Set([...names, ...this.coldKeys])];
  }

  get coldKeys(): string[] {
    return Array.from({ length: this.#plan.coldKeys }, (_, index) => `cold${index}`);
  }

  /** Writes the cold keys, then schedules each client's first operation. */
  async start(checks: CheckerContext): Promise<void> {
    this.#checkers = { checks, checker: new ReplyChecker(checks, this, this.#plan) };
    const { ring } = checks;
    for (const [at, key] of this.coldKeys.entries()) {
      await ring.run(at % this.#plan.nodes, 'SET', key, 'cold');
    }
    if (this.#plan.coldKeys > 0) await ring.time.advance(500);
    for (const key of this.coldKeys) {
      for (const write of checks.ledger.historyOf(key).writes) {
        checks.transitions.track(key, write, this.#quorum[1]);
      }
    }
    const clients = new Set(this.#plan.operations.map(({ client }) => client));
    for (const client of clients) this.#startClient(client);
  }

  #startClient(client: number): void {
    const { time } = this.#checks.ring;
    const startMs = time.nowMs;
    const groups = new Map<number, Operation[]>();
    for (const operation of this.#plan.operations) {
      if (operation.client !== client) continue;
      this.#remaining += 1;
      groups.set(operation.group, [...(groups.get(operation.group) ?? []), operation]);
    }
    const queue = [...groups.values()];
    const next = (): void => {
      const group = queue.shift();
      if (group?.[0] === undefined) return;
      time.timers().after(startMs + group[0].atMs - time.nowMs, () => this.#begin(group, next));
    };
    next();
  }

  stateOf(operation: number): OperationState | undefined {
    return this.#running.get(operation)?.state;
  }

  contextOf(operation: number): VersionVector | undefined {
    const running = this.#running.get(operation);
    return running?.operation.kind === 'dyn-put' ? decodeContextVector(running.context) : undefined;
  }

  writesOnce(operation: number): boolean {
    const kind = this.#running.get(operation)?.operation.kind;
    // A node and its clone share an id, so both may execute the same request.
    return kind !== undefined && atMostOnceKinds.has(kind) && this.cloned.size === 0;
  }

  incrementsStarted(key: string): number {
    return this.#increments.get(key) ?? 0;
  }

  undecidedSinceMs(key: string): number {
    const undecided = this.changesOf(key).find(
      ({ state }) => state === 'open' || state === 'uncertain',
    );
    return undecided?.startedAtMs ?? Number.POSITIVE_INFINITY;
  }

  changesOf(key: string): readonly TrackedOperation[] {
    return this.#changes.get(key) ?? [];
  }

  /** True if a flush may have hidden the writes. A write that is already hidden is never stored. */
  isFlushed(writes: readonly { readonly order: number }[]): boolean {
    const { flushedUpTo } = this.#checks.ledger;
    if (writes.length === 0) return this.anyFlush;
    return writes.some(({ order }) => order <= flushedUpTo);
  }

  /** Returns the operations in the given state that write a value to `key`. */
  writers(key: string, state: OperationState): Operation[] {
    return this.changesOf(key)
      .filter(
        (running) => running.state === state && keysWrittenBy(running.operation).includes(key),
      )
      .map(({ operation }) => operation);
  }

  /** Returns the contexts of the acknowledged DYN.DEL operations on `key`. */
  deleteContexts(key: string): readonly VersionVector[] {
    return this.changesOf(key)
      .filter(({ state, operation }) => state === 'acknowledged' && operation.kind === 'dyn-del')
      .map(({ removal }) => removal);
  }

  /** Checks that no live connection still tracks a completed request (invariant I14). */
  checkIdle(): void {
    const { reportViolation } = this.#checks;
    for (const [name, connection] of this.#connections) {
      const incarnation = Number(name.split(' ')[2]);
      if (this.#checks.ring.at(Number(name.split(' ')[1])).incarnation !== incarnation) continue;
      if (connection.pendingCount > 0 || connection.session.inFlight?.isEmpty === false) {
        reportViolation('I14', `idle connection ${name} still has a key in flight`);
        return;
      }
    }
  }

  /** Called when connectivity changes. Nodes that were reachable earlier may still reply. */
  onConnectivityChange(): void {
    for (const running of this.#open()) this.#recordReachable(running);
  }

  /** Marks the in-flight operations of a crashed node as uncertain. */
  onCrash(node: number): void {
    for (const running of this.#open()) {
      if (running.node === node) this.#end(running, 'uncertain', 'connection lost');
    }
  }

  /**
   * Exempts a node's in-flight operations from their deadline, because it is paused or stopping.
   */
  onStall(node: number): void {
    for (const running of this.#open()) if (running.node === node) running.isStalled = true;
  }

  /** Records that a node has lost data. */
  onDataLoss(node: number): void {
    this.nodesWithDataLoss.add(node);
    this.#checks.transitions.onDataLoss();
    for (const running of this.#open()) running.nodesWithDataLoss.add(node);
  }

  #open(): TrackedOperation[] {
    return [...this.#running.values()].filter(({ state }) => state === 'open');
  }

  get #checks(): CheckerContext {
    return this.#started.checks;
  }

  get #started(): { readonly checks: CheckerContext; readonly checker: ReplyChecker } {
    if (this.#checkers === undefined) throw new Error('the clients have not started');
    return this.#checkers;
  }

  #begin(group: readonly Operation[], onEnd: () => void): void {
    const { ring } = this.#checks;
    const [{ client, node, together }] = group as [Operation];
    const machine = ring.at(node);
    let open = group.length;
    let deadline: Timer | undefined;
    const ended = (): void => {
      open -= 1;
      this.#remaining -= 1;
      if (open > 0) return;
      deadline?.cancel();
      onEnd();
    };
    if (!machine.isUp) {
      this.outcomeCounts.skipped += group.length;
      for (const _ of group) ended();
      return;
    }
    const connection = this.#connection(client, node);
    const incarnation = machine.incarnation;
    const started = group.map((operation) => this.#register(operation, connection, ended));
    deadline = this.#startDeadline(started);
    // A paused process reads the request when it resumes.
    machine.deliver(() => {
      if (machine.incarnation !== incarnation) return;
      if (together === 'exec') this.#sendTransaction(connection, started);
      else for (const running of started) this.#issue(connection, running);
    });
  }

  /** Records an operation as started. */
  #register(operation: Operation, connection: SimConnection, onEnd: () => void): TrackedOperation {
    const { ring, copies, ledger, layouts } = this.#checks;
    const { id, node, key, kind, client } = operation;
    const context = this.#contextFor(operation);
    const traits = this.#plan.clients[client];
    const [r, w] = traits?.quorum ?? this.#quorum;
    const running: TrackedOperation = {
      operation,
      state: 'open',
      node,
      connection,
      r,
      w,
      n: layouts.minN,
      tracks: traits?.tracks === true,
      context,
      removal: kind === 'dyn-del' ? decodeContextVector(context) : [],
      tables: layouts.tables,
      startedAtMs: ring.time.nowMs,
      endedAtMs: Number.POSITIVE_INFINITY,
      reply: undefined,
      reachable: new Set(),
      hintHolders: copies.hintHolders(key),
      nodesWithDataLoss: new Set(this.cloned),
      // A single node waits for its disk without a timeout.
      isStalled: ring.at(node).paused || (layouts.minN === 1 && ring.at(node).disk.isSlow),
    };
    this.#running.set(id, running);
    this.#onEnd.set(id, onEnd);
    for (const changed of keysChangedBy(operation)) {
      const changes = this.#changes.get(changed) ?? [];
      changes.push(running);
      this.#changes.set(changed, changes);
    }
    this.#recordReachable(running);
    if (kind === 'flush') this.anyFlush = true;
    if (kind === 'incr') this.#increments.set(key, this.incrementsStarted(key) + 1);
    if (kind === 'dyn-del') ledger.historyOf(key).removals.push(running.removal);
    if (deletesWithHiddenContext(running)) ledger.historyOf(key).removers.push(running);
    const words = commandFor(operation, context);
    ring.trace.add(`c${client}`, `-> n${node + 1} #${id} ${words.join(' ')}`);
    return running;
  }

  /** Sends the operation's request, or the first request of a multi-step operation. */
  #issue(connection: SimConnection, running: TrackedOperation): void {
    const { kind, node } = running.operation;
    if (kind === 'exchange') this.#exchange(connection, running);
    else if (kind === 'scan') this.#scan(running, node, '0', []);
    else {
      this.#send(connection, running, commandFor(running.operation, running.context), (reply) =>
        this.#onReply(running, reply),
      );
    }
  }

  #send(
    connection: SimConnection,
    { operation }: TrackedOperation,
    words: readonly CommandArg[],
    onReply: (reply: unknown) => void,
  ): void {
    connection.send(...words).listen(onReply, (error) => {
      this.#checks.reportViolation('fault', `#${operation.id}: ${describeError(error)}`);
    });
  }

  #sendTransaction(connection: SimConnection, batch: readonly TrackedOperation[]): void {
    const [first] = batch as [TrackedOperation];
    const ignore = (): void => {};
    this.#send(connection, first, ['multi'], ignore);
    for (const running of batch) {
      this.#send(connection, running, commandFor(running.operation, running.context), ignore);
    }
    this.#send(connection, first, ['exec'], (reply) => {
      const replies = Array.isArray(reply) ? (reply as unknown[]) : batch.map(() => reply);
      this.#checks.mark(Array.isArray(reply) ? 'transaction executed' : 'transaction refused');
      for (const [at, running] of batch.entries()) this.#onReply(running, replies[at]);
    });
  }

  /**
   * Reads and replaces a value atomically: with WATCH for even ids, inside one MULTI for odd ids.
   */
  #exchange(connection: SimConnection, running: TrackedOperation): void {
    const { key, id } = running.operation;
    if (id % 2 === 0) this.#exchangeWatched(connection, running);
    else {
      const ignore = (): void => {};
      this.#send(connection, running, ['multi'], ignore);
      this.#send(connection, running, ['get', key], ignore);
      this.#send(connection, running, ['set', key, `v${id}.`], ignore);
      this.#send(connection, running, ['exec'], (reply) => {
        const [seen, written = reply] = Array.isArray(reply) ? (reply as unknown[]) : [];
        this.#exchanged(running, seen, written);
      });
    }
  }

  /** Performs a compare-and-set with WATCH, GET and MULTI/EXEC. */
  #exchangeWatched(connection: SimConnection, running: TrackedOperation): void {
    const { key, id } = running.operation;
    let watched: unknown;
    this.#send(connection, running, ['watch', key], (reply) => {
      watched = reply;
    });
    this.#send(connection, running, ['get', key], (seen) => {
      if (running.state !== 'open') return;
      const refusal = [watched, seen].find(isError);
      if (refusal !== undefined) {
        this.#send(connection, running, ['unwatch'], () => this.#onReply(running, refusal));
        return;
      }
      const ignore = (): void => {};
      this.#send(connection, running, ['multi'], ignore);
      this.#send(connection, running, ['set', key, `v${id}.`], ignore);
      this.#send(connection, running, ['exec'], (reply) => {
        const [written = reply] = Array.isArray(reply) ? (reply as unknown[]) : [];
        if (written === '*nil') this.#checks.mark('compare-and-set aborted');
        this.#exchanged(running, seen, written);
      });
    });
  }

  #exchanged(running: TrackedOperation, seen: unknown, written: unknown): void {
    if (running.state === 'open' && written === '+OK' && !isError(seen)) {
      this.#started.checker.checkExchange(running, seen);
    }
    this.#onReply(running, written);
  }

  /**
   * Fetches each SCAN page from a different node, which works because the cursor is the only state.
   */
  #scan(running: TrackedOperation, node: number, cursor: string, found: readonly string[]): void {
    const { client, id } = running.operation;
    const { ring, reportViolation } = this.#checks;
    const [, , , count = 1] = commandFor(running.operation, '');
    running.node = node;
    if (!ring.at(node).isUp) {
      this.#onReply(running, '-CLUSTERDOWN the next node is down');
      return;
    }
    running.isStalled ||= ring.at(node).paused;
    const connection = this.#connection(client, node);
    ring.at(node).deliver(() => {
      this.#send(connection, running, ['scan', cursor, 'count', count], (reply) => {
        if (running.state !== 'open') return;
        if (isError(reply)) return this.#onReply(running, reply);
        const [next, keys] = reply as [string, string[]];
        const all = [...found, ...keys];
        if (next === '0') return this.#onReply(running, all);
        if (BigInt(next) <= BigInt(cursor))
          reportViolation('scan', `#${id}: the cursor did not advance, from ${cursor} to ${next}`);
        else this.#scan(running, this.#nextNode(node), next, all);
      });
    });
  }

  #nextNode(node: number): number {
    const { ring } = this.#checks;
    const serving = ring.present.filter(
      (other) => ring.at(other).incarnation > 0 || ring.at(other).isUp,
    );
    return serving.find((other) => other > node) ?? serving[0] ?? node;
  }

  /**
   * Starts a timer that reports any operation still unanswered after the group's combined timeouts.
   */
  #startDeadline(group: readonly TrackedOperation[]): Timer {
    const { time } = this.#checks.ring;
    // Waiting for slot locks does not count toward a request's timeout.
    const holders = this.#open().filter(
      (running) => holdsSlots(running) && !group.includes(running),
    ).length;
    // Each command of a transaction has its own timeout.
    let dueMs = holders > 0 ? Math.max(lockWaitTimeouts, holders) * this.#plan.timeoutMs : 0;
    for (const running of group) {
      const { operation, tracks } = running;
      const { kind } = operation;
      const steps = kind === 'scan' ? maxPages : timeoutMultiplier(operation, tracks);
      // A strict MGET is a transaction, which gets four timeouts when it is forwarded.
      if (kind === 'mget' && this.#plan.strict) dueMs += 4 * this.#plan.timeoutMs;
      dueMs += steps * (this.#plan.timeoutMs + marginMs) + (kind === 'wait' ? waitTimeoutMs : 0);
    }
    return time.timers().after(dueMs, () => {
      for (const { state, isStalled: onStall, operation } of group) {
        if (state !== 'open' || onStall) continue;
        this.#checks.reportViolation('I22', `#${operation.id} has no reply after ${dueMs} ms`);
      }
    });
  }

  #onReply(running: TrackedOperation, reply: unknown): void {
    if (running.state !== 'open') return;
    const { operation } = running;
    running.reply = reply;
    running.n = Math.min(running.n, this.#checks.layouts.minN);
    const state = classifyReply(operation, reply);
    this.#end(running, state, formatReply(reply));
    if (operation.kind === 'dyn-get' && Array.isArray(reply)) {
      this.#rememberContext(operation, String(reply[0]));
    }
    if (operation.kind === 'dyn-put' && !isError(reply))
      this.#rememberContext(operation, String(reply));
    this.#recordReachable(running);
    if (state === 'acknowledged' && this.#checks.layouts.isChanging) {
      this.#checks.mark('acknowledged under two layouts');
    }
    this.#started.checker.check(running);
  }

  #end(running: TrackedOperation, state: OperationState, text: string): void {
    const { id, client } = running.operation;
    const { ring } = this.#checks;
    running.state = state;
    running.endedAtMs = ring.time.nowMs;
    if (state !== 'open') this.outcomeCounts[state] += 1;
    ring.trace.add(`c${client}`, `<- #${id} ${text}`);
    const onEnd = this.#onEnd.get(id);
    this.#onEnd.delete(id);
    onEnd?.();
  }

  #recordReachable({ node, reachable }: TrackedOperation): void {
    for (const other of this.#checks.ring.reachableFrom(node)) reachable.add(other);
    for (const other of this.cloned) reachable.add(other);
  }

  #connection(client: number, node: number): SimConnection {
    const { ring } = this.#checks;
    const name = `${client} ${node} ${ring.at(node).incarnation}`;
    const known = this.#connections.get(name);
    if (known !== undefined) return known;
    const connection = ring.connect(node);
    this.#connections.set(name, connection);
    const { quorum, tracks } = this.#plan.clients[client] ?? { tracks: false };
    if (quorum !== undefined) connection.send('dyn.quorum', 'r', quorum[0], 'w', quorum[1]);
    if (tracks) connection.send('dyn.context', 'track', 'on');
    return connection;
  }

  #contextFor({ client, key, context }: Operation): string {
    const known = this.#contexts.get(`${client} ${key}`) ?? [];
    if (context === 'none') return '';
    return (context === 'last' ? known.at(-1) : known[0]) ?? '';
  }

  #rememberContext({ client, key }: Operation, context: string): void {
    const name = `${client} ${key}`;
    this.#contexts.set(name, [...(this.#contexts.get(name) ?? []), context].slice(-5));
  }
}

/** True if the operation holds slot locks while it runs. */
function holdsSlots({ operation, tracks }: TrackedOperation): boolean {
  const { kind, together } = operation;
  if (together === 'exec' || kind === 'msetnx' || kind === 'exchange') return true;
  return tracks && (kind === 'del' || kind === 'getdel');
}

/** True if the operation deletes with a causal context that the client never sees. */
function deletesWithHiddenContext({ operation, tracks }: TrackedOperation): boolean {
  const { kind } = operation;
  return kind === 'rename' || (tracks && (kind === 'del' || kind === 'getdel'));
}

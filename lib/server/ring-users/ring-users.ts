/**
 * Implements `acl-ring-wide` (rule: ring-wide users). Unlike function libraries, users are not
 * records with N owners: every member holds all of them, because AUTH cannot wait for a quorum.
 */

import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { UserUpdate, UserUpdater } from '../../commands/core/deps.ts';
import type { Session } from '../../commands/session/session.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import { answerUserExchange, type ExchangeResult, exchangeUsers } from './user-exchange.ts';
import { UserReplica, type UserReplicaDeps } from './user-replica.ts';
import { UserRow, type UserRowDeps } from './user-row.ts';

const repairPeriodMs = 1000;
const startupRetryMs = 100;

export interface RingUsersDeps extends UserReplicaDeps, UserRowDeps {
  readonly config: Settings;
  readonly transport: Transport;
}

/** The outcome of an exchange with each member that is not down, including this node. */
type Results = ReadonlyMap<number, ExchangeResult>;

export class RingUsers implements UserUpdater {
  readonly #worker: Worker;
  readonly #deps: RingUsersDeps;
  readonly #ring: RingView;
  readonly #row: UserRow;
  readonly #replica: UserReplica;
  #lastUpdate: Promise<void> = Promise.resolve();

  /** Returns undefined if `acl-ring-wide` is off, which peers are told when they ask. */
  static create(deps: RingUsersDeps, ring: RingView): RingUsers | undefined {
    if (deps.config.number('acl-ring-wide') === 1) return new RingUsers(deps, ring);
    serveExchanges(deps, undefined);
    return undefined;
  }

  private constructor(deps: RingUsersDeps, ring: RingView) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'user-repair', () => this.#exchangeWithAll('compare'));
    this.#ring = ring;
    this.#row = new UserRow(deps);
    this.#replica = new UserReplica(deps, this.#row);
  }

  /** Loads the stored users and starts to answer peers. */
  async open(): Promise<void> {
    const { users, system } = this.#deps;
    const configured = users.all.map(({ name, description }) => ({ name, description }));
    const stored = await this.#row.load();
    if (stored !== undefined) this.#replica.merge(stored);
    serveExchanges(this.#deps, this.#replica);
    const names = configured
      .filter(({ name, description }) => users.find(name)?.description !== description)
      .map(({ name }) => Buffer.from(name, 'latin1').toString());
    if (names.length > 0)
      system.log.notice('ring-wide users override the configuration', { names });
  }

  /**
   * Catches up with the reachable members. Clients must not be accepted before it resolves. A node
   * without a table waits for a majority, because its default user may lack the ring's password.
   */
  async start(): Promise<void> {
    const { timers, log } = this.#deps.system;
    for (let attempt = 1; ; attempt++) {
      const results = await this.#exchangeWithAll('compare');
      const allAnswered = ![...results.values()].includes('failed');
      this.#row.isInitialized ||=
        allAnswered && this.#isMajority(results, ['off', 'saved', 'unsaved']);
      if (this.#row.isInitialized) break;
      if (attempt === 1)
        log.notice('waiting for a majority of members to send the ring-wide users');
      await sleepFor(timers, startupRetryMs);
    }
    await this.#replica.save();
    this.#worker.runEvery(repairPeriodMs);
  }

  peerUp(member: number): void {
    void this.#exchangeWith(member, 'compare');
  }

  stop(): void {
    void this.#worker.stop();
  }

  update(caller: Session, plan: () => readonly UserUpdate[]): Promise<void> {
    const done = this.#lastUpdate.then(() => this.#update(caller, plan));
    this.#lastUpdate = done.catch(noop);
    return done;
  }

  async #update(caller: Session, plan: () => readonly UserUpdate[]): Promise<void> {
    this.#requireQuorum(await this.#exchangeWithAll('compare'));
    this.#replica.update(plan(), caller);
    if (this.#isMajority(await this.#exchangeWithAll('push'), ['saved'])) return;
    throw new RedisError(
      'UNCERTAIN fewer than a majority of members saved the change to the users; repeat it',
      'uncertain',
    );
  }

  #requireQuorum(results: Results): void {
    const ring = this.#ring;
    const off = ring.retained.filter((member) => results.get(member) === 'off');
    if (off.length > 0) {
      const names = off.map((member) => ring.nameOf(member)).join(', ');
      throw new RedisError(`ERR acl-ring-wide is not enabled on ${names}; no user was changed`);
    }
    if (this.#isMajority(results, ['saved'])) return;
    throw new RedisError(
      'CLUSTERDOWN a majority of members must be reachable and writable; no user was changed',
      'unavailable',
    );
  }

  #isMajority(results: Results, accepted: readonly ExchangeResult[]): boolean {
    const { retained } = this.#ring;
    const counted = retained.filter((member) => accepted.includes(results.get(member) ?? 'failed'));
    return 2 * counted.length > retained.length;
  }

  /** Also contacts members that seem to be down, but does not wait for them. */
  async #exchangeWithAll(mode: 'compare' | 'push'): Promise<Results> {
    const ring = this.#ring;
    const pending = [...new Set([ring.self, ...ring.retained])].flatMap((member) => {
      const entry = this.#exchangeWith(member, mode).then((result) => [member, result] as const);
      return ring.isDown(member) ? [] : [entry];
    });
    return new Map(await Promise.all(pending));
  }

  async #exchangeWith(member: number, mode: 'compare' | 'push'): Promise<ExchangeResult> {
    const ring = this.#ring;
    if (member === ring.self) return (await this.#replica.save()) ? 'saved' : 'unsaved';
    return exchangeUsers(this.#deps.transport, this.#replica, ring.idOf(member), mode);
  }
}

function serveExchanges({ transport }: RingUsersDeps, replica: UserReplica | undefined): void {
  transport.handle(peerKinds.users, ({ body }) => answerUserExchange(replica, body));
}

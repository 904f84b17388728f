/**
 * Follows every shard of a Redis Cluster, each with a `Follower` of its own (rule: cluster import). The
 * shards have different keys, so their streams are independent. The ring cannot erase the keys of one
 * shard, however, so if one needs a new snapshot, all start over.
 */

import { Deferred, noop } from '../../base/maybe-promise.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { ImportCancelled } from '../../commands/replicaof/import-errors.ts';
import { type ImportProgress, initialProgress } from '../../commands/replicaof/import-state.ts';
import type { Risk } from './cutover.ts';
import { Follower, type FollowerDeps, type SourceFollower } from './follower.ts';
import { inspectCluster, type ListNodes, ReshardingError } from './source-cluster.ts';
import { SourceError, type SourceLink } from './source-link.ts';
import type { ClusterView, SourceAddress, SourceShard } from './source-shards-core.ts';

export interface ClusterFollowerDeps extends Omit<FollowerDeps, 'connect'> {
  readonly seed: SourceAddress;
  readonly listNodes: ListNodes;
  connect(address: SourceAddress): SourceLink;
}

const inspectionPeriodMs = 2000;
/** In the order in which a follower reaches them. */
const statuses = ['connecting', 'downloading', 'loading', 'streaming'];
const summedFields = [
  ...['receivedOffset', 'appliedOffset', 'lagBytes', 'snapshotBytes', 'downloadedBytes'],
  ...['totalKeys', 'processedKeys', 'fullSyncs', 'partialSyncs'],
] as const satisfies readonly (keyof ImportProgress)[];

export class ClusterFollower implements SourceFollower {
  readonly #deps: ClusterFollowerDeps;
  readonly #worker: Worker;
  #view: ClusterView | undefined;
  /** Undefined while the shards are unknown, and while the followers are being replaced. */
  #round: Round | undefined;
  #replacing: Promise<unknown> = Promise.resolve();
  /** The snapshots of earlier rounds. */
  #fullSyncs = 0;
  #error = '';

  constructor(deps: ClusterFollowerDeps) {
    this.#deps = deps;
    const { system } = deps.createContext().deps;
    this.#worker = new Worker(system, 'import-cluster', () => this.#maintain());
  }

  get progress(): ImportProgress {
    const all = this.#round?.followers.map(({ progress }) => progress) ?? [];
    const progress = all.length === 0 ? initialProgress : combineProgress(all);
    const fullSyncs = this.#fullSyncs + progress.fullSyncs;
    return { ...progress, fullSyncs, error: progress.error || this.#error };
  }

  start(): void {
    this.#worker.runEvery(inspectionPeriodMs);
    this.#worker.wake();
  }

  /** The positions are not kept, so the import starts over after a restart. */
  async stop(): Promise<undefined> {
    void this.#worker.stop();
    await Promise.all([this.#replacing, this.#round?.stop()]);
    return undefined;
  }

  /** The slots are checked last, because a migration may begin while the ring catches up. */
  async catchUp(): Promise<readonly Risk[]> {
    const round = this.#round;
    await this.#inspect().catch(ignoreSourceError);
    const found = await Promise.all(round?.followers.map((one) => one.catchUp()) ?? []);
    const risks = found.flat();
    try {
      await this.#inspect();
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      const isUnreachableSource = !(error instanceof ReshardingError);
      risks.push({ text: error.message, isUnreachableSource });
    }
    const isLoaded = round !== undefined && round === this.#round;
    return isLoaded ? risks : [{ text: 'the snapshot has not been loaded' }];
  }

  async finish(): Promise<string | undefined> {
    void this.#worker.stop();
    await this.#replacing;
    const round = this.#round;
    return round ? round.finish() : 'the import was ended before its snapshot was loaded';
  }

  /** Starts the followers, and keeps their addresses current across failovers. */
  async #maintain(): Promise<void> {
    try {
      await this.#inspect();
      this.#error = '';
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      this.#error = error.message;
      if (error instanceof ReshardingError) this.#fail(error.message);
      return;
    }
    await this.#replacing;
    if (this.#round === undefined && !this.#worker.isStopped) this.#startRound();
  }

  /** Asks the nodes in turn, because the one that was named may be down. */
  async #inspect(): Promise<void> {
    const { listNodes, seed } = this.#deps;
    const known = this.#view;
    let failure: unknown = new SourceError('the source is no longer a cluster');
    for (const address of known ? [...known.shards, ...known.replicas] : [seed]) {
      try {
        const view = await inspectCluster(listNodes, address, known);
        if (view === undefined) continue;
        this.#view = view;
        return;
      } catch (error) {
        if (error instanceof ReshardingError || !(error instanceof SourceError)) throw error;
        failure = error;
      }
    }
    throw failure;
  }

  #startRound(): void {
    const deps = this.#deps;
    const shardAt = (index: number): SourceShard => this.#view?.shards[index] as SourceShard;
    const round: Round = new Round(this.#view?.shards.length ?? 0, {
      prepareRing: () => deps.authority.prepareRing(),
      onNewSnapshot: () => this.#startOver(round),
      createFollower: (index, prepareRing) =>
        new Follower({
          ...deps,
          authority: { confirm: () => deps.authority.confirm(), prepareRing },
          selection: deps.selection.within(shardAt(index).slots),
          connect: () => deps.connect(shardAt(index)),
          onFailure: (reason) => this.#fail(reason),
        }),
    });
    this.#round = round;
  }

  #startOver(round: Round): void {
    if (this.#round !== round || this.#worker.isStopped) return;
    this.#fullSyncs = this.progress.fullSyncs;
    this.#round = undefined;
    this.#replacing = round.stop().then(() => this.#worker.wake());
  }

  #fail(reason: string): void {
    if (this.#worker.isStopped) return;
    this.stop().catch(noop);
    this.#deps.onFailure(reason);
  }
}

interface RoundDeps {
  prepareRing(): Promise<void>;
  /** Called when a shard that has begun to write needs the ring to be erased again. */
  onNewSnapshot(): void;
  createFollower(index: number, prepareRing: () => Promise<void>): Follower;
}

/** The followers that share one erasure of the ring, which waits until all snapshots are validated. */
class Round {
  readonly followers: readonly Follower[];
  readonly #deps: RoundDeps;
  readonly #validated = new Set<number>();
  readonly #allValidated = new Deferred<void>();
  readonly #writing = new Set<number>();
  #erased: Promise<void> | undefined;
  #hasEnded = false;

  constructor(shards: number, deps: RoundDeps) {
    this.#deps = deps;
    this.followers = Array.from({ length: shards }, (_, index) =>
      deps.createFollower(index, () => this.#prepareRing(index)),
    );
    for (const follower of this.followers) follower.start({});
  }

  async stop(): Promise<void> {
    this.#end();
    await Promise.all(this.followers.map((follower) => follower.stop()));
  }

  /** See `Follower.finish`. */
  async finish(): Promise<string | undefined> {
    this.#end();
    const failures = await Promise.all(this.followers.map((follower) => follower.finish()));
    return failures.find((failure) => failure !== undefined);
  }

  #end(): void {
    this.#hasEnded = true;
    if (this.#allValidated.pending) this.#allValidated.resolve();
  }

  async #prepareRing(index: number): Promise<void> {
    if (this.#writing.has(index)) {
      this.#deps.onNewSnapshot();
      throw new ImportCancelled();
    }
    this.#validated.add(index);
    if (this.#validated.size === this.followers.length && this.#allValidated.pending)
      this.#allValidated.resolve();
    await this.#allValidated;
    if (this.#hasEnded) throw new ImportCancelled();
    this.#erased ??= this.#deps.prepareRing().catch((error: unknown) => {
      this.#erased = undefined;
      throw error;
    });
    await this.#erased;
    this.#writing.add(index);
  }
}

/** The cluster is as far as its slowest shard. Amounts and offsets are added up. */
function combineProgress(all: readonly ImportProgress[]): ImportProgress {
  const rank = ({ status }: ImportProgress): number => statuses.indexOf(status);
  const slowest = all.reduce((a, b) => (rank(b) < rank(a) ? b : a));
  const sums = summedFields.map((name) => [name, all.reduce((sum, one) => sum + one[name], 0)]);
  return {
    ...slowest,
    ...Object.fromEntries(sums),
    error: all.find(({ error }) => error !== '')?.error ?? '',
    lagMs: Math.max(...all.map(({ lagMs }) => lagMs)),
    replicationId: all.some(({ replicationId }) => replicationId === '')
      ? ''
      : slowest.replicationId,
  };
}

function ignoreSourceError(error: unknown): void {
  if (!(error instanceof SourceError)) throw error;
}

/**
 * Determines at startup which ring this node belongs to. A data directory with records but no
 * readable identity is rejected, because creating a new ring would make those records unreachable.
 *
 *   no stored ring, no seeds   create a single-node ring
 *   no stored ring, seeds      persist a node ID, then create or join a ring (`ring-formation.ts`)
 *   stored ring                rejoin it (`member-connector.ts`); seeds are only extra addresses
 */

import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { type Deferred, noop } from '../../base/maybe-promise.ts';
import { type System, sleepFor, type Timer } from '../../base/runtime/interfaces.ts';
import { createInitialLayout } from '../../model/ring/claim.ts';
import type { OpenReport } from '../../storage/engine/startup-open.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { liveKeysCounter } from '../../storage/records/counters.ts';
import { maxDatabases } from '../../storage/records/flush-timestamps.ts';
import type { MemberInfo } from '../gossip/member-info.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import {
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import { MemberAddresses } from './addresses.ts';
import {
  checkRingSettings,
  createIdentity,
  type Identity,
  IdentityError,
  nodeIdBytes,
  type RingOrigin,
  type RingSettings,
  ringKeyBytes,
} from './identity.ts';
import { IdentityBackup } from './identity-backup.ts';
import { directivesToCheck, encodeJoinRequest, type JoinRequest } from './introduction.ts';
import { Introductions } from './introductions.ts';
import { MemberConnector, singleNodeHost } from './member-connector.ts';
import { MetadataLostError } from './mirrored-rows.ts';
import { RingFormation } from './ring-formation.ts';
import {
  deleteStoredRing,
  loadMembership,
  type RingMembership,
  type StoredMembership,
  saveNodeId,
  saveSingleNodeIdentity,
  saveSingleNodeRing,
} from './ring-rows.ts';
import type { RingTable } from './ring-table.ts';
import { SeedResolver } from './seed-resolver.ts';
import { addressKey, parseAddresses } from './seeds.ts';
import type { Refusal } from './serving-state.ts';
import { Topology } from './topology.ts';

const rebuildAdvice =
  'To rebuild a ring member from the other replicas, start it with an empty directory, ' +
  "its 'node-name' and 'seeds'";

export interface RingBootstrapOptions {
  readonly settings: RingSettings;
  readonly isGiven: (directive: string) => boolean;
  readonly seeds: readonly PeerAddress[];
  readonly bootstrap: boolean;
  /** Minimum number of initial members, or 0 if unset. Implies `bootstrap`. */
  readonly expectedNodes: number;
  /** Name or ID of the dead member to replace, or an empty string. */
  readonly replace: string;
  /** If true, a store that has lost its identity is opened with the backup copy. */
  readonly salvage: boolean;
  /**
   * How long a new single-node ring waits before serving. A member whose disk is missing also
   * creates such a ring, and any writes it acknowledged before its old peers contact it would be
   * lost.
   */
  readonly listenMs: number;
  /**
   * This node's member info. An empty name defaults to a prefix of the node ID, an empty host to
   * the address at which peers reach it, and peer port 0 to the transport's listening port.
   */
  readonly info: MemberInfo;
  /** Set if the node has a `region`. See `RingFormationOptions` for `fetchOrigin`. */
  readonly region?: { readonly fetchOrigin: (() => Promise<RingOrigin>) | undefined } | undefined;
}

export interface RingBootstrapDeps {
  readonly system: System;
  readonly files: DataFiles;
  readonly transport: Transport;
}

/**
 * The result of bootstrapping: the ring's topology, its members' addresses and the connector that
 * dials them.
 */
export interface JoinedRing {
  readonly topology: Topology;
  readonly addresses: MemberAddresses;
  readonly connector: MemberConnector;
}

const tickMs = 1000;
/** How often a ring member resolves its seed names. A node without a ring does so every tick. */
const resolvePeriodMs = 5000;
const waitLogMs = 10_000;
const joinTimeoutMs = 2000;

/** Writes are rejected while joining, because the node is about to discard its data. */
const joiningRefusal: Refusal = { scope: 'writes', text: 'LOADING this node is joining a ring' };

/**
 * Creates, joins or rejoins a ring once the store is open, and maintains the membership until
 * `stop`.
 */
export class RingBootstrap {
  readonly #store: Store;
  readonly #deps: RingBootstrapDeps;
  readonly #options: RingBootstrapOptions;
  readonly #introductions: Introductions;
  readonly #identityBackup: IdentityBackup;
  readonly #resolver: SeedResolver;
  readonly #timers: Timer[] = [];
  #joined: JoinedRing | undefined;
  #isJoining = false;

  constructor(store: Store, deps: RingBootstrapDeps, options: RingBootstrapOptions) {
    this.#store = store;
    this.#deps = deps;
    this.#options = options;
    this.#introductions = new Introductions(deps.transport);
    this.#resolver = new SeedResolver(deps, options.seeds, options.expectedNodes);
    this.#identityBackup = new IdentityBackup(deps.files, deps.system);
  }

  /**
   * Resolves once this node has a ring, which may require waiting for other nodes. Rejects with an
   * `IdentityError` if the operator must intervene.
   */
  async establish(report: OpenReport): Promise<JoinedRing> {
    const joined = await this.#find(report);
    await this.#identityBackup.track(joined.topology);
    return joined;
  }

  async #find(report: OpenReport): Promise<JoinedRing> {
    const { settings, isGiven } = this.#options;
    // Sync the store's initial batch immediately. If a power failure lost it, an empty node could
    // not tell whether it had also lost data.
    this.#store.sync().listen(noop, noop);
    const stored = await this.#loadState();
    const { identity, ring } = stored;
    if (identity !== undefined) {
      checkRingSettings(identity, settings, isGiven);
      return this.#rejoin({ identity, ring: ring ?? (await this.#storeSingleNodeTable(identity)) });
    }
    if (this.#store.records > 0 || report.lost > 0 || ring !== undefined) {
      throw await this.#identityLostError(
        'the data directory has records but no readable identity: restore it, or start empty',
      );
    }
    if (this.#options.seeds.length > 0 || stored.joining !== undefined)
      return this.#formRing(stored);
    if (this.#options.expectedNodes > 1) {
      throw new IdentityError("'bootstrap-expect' needs 'seeds' to find the other nodes");
    }
    if (this.#options.replace === '') return this.#createSingleNodeRing();
    throw new IdentityError(
      "'replace-node' needs seeds: set 'seeds' to members of the ring to join",
    );
  }

  async #loadState(): Promise<StoredMembership> {
    const backup = this.#options.salvage ? await this.#identityBackup.read() : undefined;
    try {
      return await loadMembership(this.#store, this.#deps.system, backup);
    } catch (error) {
      throw error instanceof MetadataLostError
        ? await this.#identityLostError(error.message)
        : error;
    }
  }

  async #identityLostError(problem: string): Promise<IdentityError> {
    const wasSingleNode = (await this.#identityBackup.read()) !== undefined;
    if (!wasSingleNode) return new IdentityError(`${problem}. ${rebuildAdvice}`);
    const { salvage } = this.#options;
    return new IdentityError(
      salvage ? problem : `${problem}, or recover the readable data with 'salvage yes'`,
    );
  }

  /** The error returned for writes once this empty node has started to join another ring. */
  get refusal(): Refusal | undefined {
    return this.#isJoining ? joiningRefusal : undefined;
  }

  /**
   * Moves this empty node to the ring of the member at `address`. It deletes its stored ring, so
   * that it joins on the next start. If this rejects with a `RedisError`, nothing has changed.
   */
  async joinAnother(address: PeerAddress, replace: string = this.#options.replace): Promise<void> {
    if (this.#isJoining) throw new RedisError('ERR this node is already joining a ring');
    this.#isJoining = true;
    try {
      await this.#store.settled();
      await this.#leaveFor(address, replace);
    } catch (error) {
      this.#isJoining = false;
      throw error;
    }
  }

  async #leaveFor(address: PeerAddress, replace: string): Promise<void> {
    const { topology } = this.#joined ?? {};
    assert(topology !== undefined, 'a node that accepts commands must have a ring');
    if (topology.hasRegion)
      throw new RedisError("ERR a node with a 'region' joins a ring only through 'seeds'");
    if (!topology.isSingleNode) throw new RedisError('ERR this node is already a member of a ring');
    await waitUntilEmpty(this.#store, this.#deps.system, topology.identity.databases);
    const name = addressKey(address);
    const isOwn = name === addressKey({ host: this.#ownHost, port: this.#deps.transport.port });
    if (isOwn) throw new RedisError(`ERR ${name} is this node`);
    const peer = await this.#introductions.find(address, this.#deps.system);
    if (peer === undefined)
      throw new RedisError(`ERR no node with this cluster-name is reachable at ${name}`);
    const { settings, isGiven } = this.#options;
    try {
      const given = directivesToCheck(await this.#introductions.exchange(peer), settings, isGiven);
      const info = this.#memberInfo(topology.selfId);
      await this.#join(peer, { id: topology.selfId, info, settings, given, replace });
    } catch (error) {
      if (!(error instanceof PeerError || error instanceof IdentityError)) throw error;
      const isRefused = error instanceof PeerError && error.code === 'refused';
      throw new RedisError(isRefused ? error.message : `ERR ${error.message}`);
    }
    await deleteStoredRing(this.#store, name, this.#deps.system);
  }

  get #ownHost(): string {
    return this.#options.info.host || singleNodeHost;
  }

  #join(peer: PeerId, request: JoinRequest): Deferred<unknown> {
    const body = encodeJoinRequest(request);
    return this.#deps.transport.call(peer, peerKinds.joinRing, body, joinTimeoutMs);
  }

  /** Idempotent. If `establish` is still waiting for a ring, it is left unresolved. */
  stop(): void {
    for (const timer of this.#timers.splice(0)) timer.cancel();
  }

  async #createSingleNodeRing(): Promise<JoinedRing> {
    const { random, log, timers } = this.#deps.system;
    const { isGiven, region, settings } = this.#options;
    const nodeId = random.bytes(nodeIdBytes);
    const fetched = region?.fetchOrigin && (await region.fetchOrigin());
    const origin = fetched ?? { ringKey: random.bytes(ringKeyBytes) };
    const identity = createIdentity({ ...settings, nodeId }, origin, isGiven);
    const ring = await this.#storeSingleNodeTable(identity);
    log.notice('founded a ring', { ...settings, nodeId: nodeId.toString('hex') });
    const joined = await this.#rejoin({ identity, ring });
    if (this.#options.listenMs > 0) await sleepFor(timers, this.#options.listenMs);
    return joined;
  }

  /**
   * Creates and stores the table of a single-node ring. The oldest directory format has no such
   * table.
   */
  async #storeSingleNodeTable(identity: Identity): Promise<RingTable> {
    const id = identity.nodeId.toString('hex');
    const { host, ...info } = this.#memberInfo(id);
    const layout = createInitialLayout([{ id, ...info }], identity.partitions, 1);
    const members = [{ id, host: host || singleNodeHost, ...info }];
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    await saveSingleNodeRing(this.#store, { identity, ring }, this.#deps.system);
    return ring;
  }

  async #formRing({ nodeId: known, joining }: StoredMembership): Promise<JoinedRing> {
    const { system } = this.#deps;
    const { settings, isGiven, expectedNodes, replace } = this.#options;
    // A replacement belongs to an existing ring, whatever a shared configuration says.
    const bootstrap = replace === '' && (this.#options.bootstrap || expectedNodes > 0);
    const nodeId = known ?? system.random.bytes(nodeIdBytes);
    if (known === undefined) await saveNodeId(this.#store, nodeId, system);
    const introductions = this.#introductions;
    const formation = new RingFormation(this.#store, system, {
      nodeId,
      settings,
      isGiven,
      seeds: this.#resolver.seeds,
      storedAddresses: parseAddresses(joining ?? ''),
      transport: this.#deps.transport,
      expectedNodes,
      bootstrap,
      replace,
      fetchOrigin: this.#options.region?.fetchOrigin,
      info: () => this.#memberInfo(nodeId.toString('hex')),
      introduce: (peer) => introductions.exchange(peer),
      discover: (peer, request) => introductions.discover(peer, request),
      join: (peer, request) => this.#join(peer, request),
    });
    introductions.enter(formation);
    await this.#open(nodeId);
    this.#timers.push(this.#resolver.watch(tickMs, () => formation.updateAddresses()));
    const seeds = this.#options.seeds.map(addressKey);
    const logProgress = (): void => {
      const waitingFor = formation.waitingFor();
      system.log.notice('waiting for a ring', { waitingFor, bootstrap, seeds });
    };
    logProgress();
    this.#every(waitLogMs, logProgress);
    this.#every(tickMs, () => {
      formation.updateAddresses();
      formation.refresh();
    });
    const offer = await formation.done;
    this.stop();
    return this.#enterRing(offer, formation.addresses);
  }

  async #rejoin(membership: RingMembership): Promise<JoinedRing> {
    const joined = this.#createComponents(membership);
    saveSingleNodeIdentity(this.#store, membership, this.#deps.system).listen(noop, noop);
    this.#introductions.enter(joined.connector);
    await this.#open(membership.identity.nodeId);
    return this.#start(joined);
  }

  /** The connector inherits the `dialled` addresses and drops any that it does not need. */
  #enterRing(membership: RingMembership, dialled: readonly PeerAddress[]): JoinedRing {
    const joined = this.#createComponents(membership);
    joined.connector.setSeeds(dialled);
    this.#start(joined);
    this.#introductions.enter(joined.connector);
    return joined;
  }

  async #open(nodeId: Buffer): Promise<void> {
    const { transport } = this.#deps;
    this.#introductions.listen();
    await transport.start(nodeId);
  }

  #createComponents(membership: RingMembership): JoinedRing {
    const { system } = this.#deps;
    const hasRegion = this.#options.region !== undefined;
    const topology = new Topology(this.#store, system, membership, hasRegion);
    assert(
      topology.members.some(({ id }) => id === topology.selfId),
      'a node must be a member of its own ring',
    );
    const addresses = new MemberAddresses(topology);
    const connector = new MemberConnector(this.#deps, topology, addresses, {
      info: () => this.#memberInfo(topology.selfId),
      introduce: (peer) => this.#introductions.exchange(peer),
      isJoining: () => this.#isJoining,
    });
    return { topology, addresses, connector };
  }

  #start(joined: JoinedRing): JoinedRing {
    joined.connector.start();
    const dialSeeds = (): void => joined.connector.setSeeds(this.#resolver.memberAddresses);
    this.#timers.push(this.#resolver.watch(resolvePeriodMs, dialSeeds));
    this.#joined = joined;
    this.#every(tickMs, () => joined.connector.refresh());
    return joined;
  }

  #memberInfo(id: string): MemberInfo {
    const { info } = this.#options;
    return {
      ...info,
      name: info.name || id.slice(0, 8),
      peerPort: info.peerPort || this.#deps.transport.port,
    };
  }

  #every(periodMs: number, run: () => void): void {
    this.#timers.push(this.#deps.system.timers.every(periodMs, run));
  }
}

/** Maximum time to wait for deleted records to be purged. */
const purgeTimeoutMs = 10_000;
const pollMs = 50;

const alternative = "or start it with an empty 'dir' and with seeds";

/**
 * Waits until the store is empty, so that the node can switch rings without losing data. Deleted
 * and flushed records are purged within seconds. Rejects with a `RedisError` if live data remains
 * or purging takes too long.
 */
async function waitUntilEmpty(store: Store, system: System, databases: number): Promise<void> {
  const { clock, timers } = system;
  const untilMs = clock.monotonicMs() + purgeTimeoutMs;
  while (store.records > 0) {
    refuseIfInUse(store, databases);
    if (clock.monotonicMs() > untilMs) {
      throw new RedisError(
        `ERR node is not empty yet: wait for deleted keys to be purged, ${alternative}`,
      );
    }
    await sleepFor(timers, pollMs);
  }
}

function refuseIfInUse(store: Store, databases: number): void {
  for (let db = 0; db < maxDatabases; db += 1) {
    if (store.counter(liveKeysCounter(db)) === 0) continue;
    const command = db < databases ? 'FLUSHALL' : 'FUNCTION FLUSH';
    throw new RedisError(`ERR node is not empty: ${command}, ${alternative}`);
  }
}

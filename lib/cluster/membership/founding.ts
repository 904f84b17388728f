/**
 * Determines at startup which ring this node belongs to. A data directory with records but no
 * readable identity is rejected, because creating a new ring would make those records unreachable.
 *
 *   no stored ring, no seeds   create a single-node ring
 *   no stored ring, seeds      persist a node ID, then create or join a ring (`gathering.ts`)
 *   stored ring                rejoin it (`keeper.ts`); seeds are only extra addresses
 */
import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { type Deferred, noop } from '../../base/later.ts';
import { type System, sleepFor, type Timer } from '../../base/runtime/ports.ts';
import { createInitialLayout } from '../../model/ring/claim.ts';
import type { OpenReport } from '../../storage/engine/first-open.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { maxDatabases } from '../../storage/records/flush-stamps.ts';
import { liveKeysCounter } from '../../storage/records/tallies.ts';
import type { MemberFacts } from '../gossip/member-facts.ts';
import {
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import { Addresses } from './addresses.ts';
import { Gathering } from './gathering.ts';
import {
  checkAgainst,
  type Identity,
  IdentityError,
  nodeIdBytes,
  type RingSettings,
  ringDirectives,
  ringKeyBytes,
} from './identity.ts';
import { encodeJoin, type JoinRequest } from './introduction.ts';
import { Introductions } from './introductions.ts';
import { hostOfAlone, Keeper } from './keeper.ts';
import { LostFact } from './kept-rows.ts';
import { membershipKinds } from './peer-kinds.ts';
import {
  forgetRing,
  type Memory,
  type RingMembership,
  readMemory,
  rememberAlone,
  rememberNode,
  rememberWhetherAlone,
} from './ring-rows.ts';
import type { RingTable } from './ring-table.ts';
import { SeedResolver } from './seed-resolver.ts';
import { addressesOf, nameOfAddress } from './seeds.ts';
import { SpareIdentity } from './spare-identity.ts';
import type { Refusal } from './standing.ts';
import { Topology } from './topology.ts';

const replacing =
  'To rebuild a ring member from the other replicas, start it with an empty directory, ' +
  "its 'node-name' and 'seeds'";

export interface FoundingOptions {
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
  readonly facts: MemberFacts;
}

export interface FoundingPorts {
  readonly system: System;
  readonly files: DataFiles;
  readonly transport: Transport;
}

/**
 * The result of bootstrapping: the ring's topology, its members' addresses and the connector that
 * dials them.
 */
export interface Belonging {
  readonly topology: Topology;
  readonly addresses: Addresses;
  readonly keeper: Keeper;
}

const tickMs = 1000;
/** How often a ring member resolves its seed names. A node without a ring does so every tick. */
const resolvePeriodMs = 5000;
const waitLogMs = 10_000;
const joinTimeoutMs = 2000;

/** Writes are rejected while joining, because the node is about to discard its data. */
const joins: Refusal = { of: 'writes', text: 'LOADING this node is joining a ring' };

/**
 * Creates, joins or rejoins a ring once the store is open, and maintains the membership until
 * `stop`.
 */
export class Founding {
  readonly #store: Store;
  readonly #ports: FoundingPorts;
  readonly #options: FoundingOptions;
  readonly #introductions: Introductions;
  readonly #spare: SpareIdentity;
  readonly #resolver: SeedResolver;
  readonly #timers: Timer[] = [];
  #belonging: Belonging | undefined;
  #isJoining = false;

  constructor(store: Store, ports: FoundingPorts, options: FoundingOptions) {
    this.#store = store;
    this.#ports = ports;
    this.#options = options;
    this.#introductions = new Introductions(ports.transport);
    this.#resolver = new SeedResolver(ports, options.seeds, options.expectedNodes);
    this.#spare = new SpareIdentity(ports.files, ports.system);
  }

  /**
   * Resolves once this node has a ring, which may require waiting for other nodes. Rejects with an
   * `IdentityError` if the operator must intervene.
   */
  async establish(report: OpenReport): Promise<Belonging> {
    const belonging = await this.#find(report);
    await this.#spare.follow(belonging.topology);
    return belonging;
  }

  async #find(report: OpenReport): Promise<Belonging> {
    const { settings, isGiven } = this.#options;
    // Sync the store's initial batch immediately. If a power failure lost it, an empty node could
    // not tell whether it had also lost data.
    this.#store.sync().listen(noop, noop);
    const memory = await this.#remember();
    const { identity, ring } = memory;
    if (identity !== undefined) {
      checkAgainst(identity, settings, isGiven);
      return this.#rejoin({ identity, ring: ring ?? (await this.#upgrade(identity)) });
    }
    if (this.#store.records > 0 || report.lost > 0 || ring !== undefined) {
      throw await this.#lost(
        'the data directory has records but no readable identity: restore it, or start empty',
      );
    }
    if (this.#options.seeds.length > 0 || memory.joining !== undefined) return this.#gather(memory);
    if (this.#options.expectedNodes > 1) {
      throw new IdentityError("'bootstrap-expect' needs 'seeds' to find the other nodes");
    }
    if (this.#options.replace === '') return this.#foundAlone();
    throw new IdentityError(
      "'replace-node' needs seeds: set 'seeds' to members of the ring to join",
    );
  }

  async #remember(): Promise<Memory> {
    const spare = this.#options.salvage ? await this.#spare.read() : undefined;
    try {
      return await readMemory(this.#store, this.#ports.system, spare);
    } catch (error) {
      throw error instanceof LostFact ? await this.#lost(error.message) : error;
    }
  }

  async #lost(what: string): Promise<IdentityError> {
    const wasAlone = (await this.#spare.read()) !== undefined;
    if (!wasAlone) return new IdentityError(`${what}. ${replacing}`);
    const { salvage } = this.#options;
    return new IdentityError(
      salvage ? what : `${what}, or recover the readable data with 'salvage yes'`,
    );
  }

  /** The error returned for writes once this empty node has started to join another ring. */
  get refusal(): Refusal | undefined {
    return this.#isJoining ? joins : undefined;
  }

  /**
   * Moves this empty node to the ring of the member at `address`. It deletes its stored ring, so
   * that it joins on the next start. If this rejects with a `RedisError`, nothing has changed.
   */
  async joinAnother(address: PeerAddress): Promise<void> {
    if (this.#isJoining) throw new RedisError('ERR this node is already joining a ring');
    this.#isJoining = true;
    try {
      await this.#store.settled();
      await this.#leaveFor(address);
    } catch (error) {
      this.#isJoining = false;
      throw error;
    }
  }

  async #leaveFor(address: PeerAddress): Promise<void> {
    const { topology } = this.#belonging ?? {};
    assert(topology !== undefined, 'a node that accepts commands must have a ring');
    if (!topology.isAlone) throw new RedisError('ERR this node is already a member of a ring');
    await emptied(this.#store, this.#ports.system, topology.identity.databases);
    const name = nameOfAddress(address);
    const isOwn = name === nameOfAddress({ host: this.#ownHost, port: this.#ports.transport.port });
    if (isOwn) throw new RedisError(`ERR ${name} is this node`);
    const peer = await this.#introductions.find(address, this.#ports.system);
    if (peer === undefined)
      throw new RedisError(`ERR no node with this cluster-name is reachable at ${name}`);
    const { settings, isGiven, replace } = this.#options;
    const given = ringDirectives.filter((directive) => isGiven(directive));
    const facts = this.#factsOf(topology.selfId);
    const request = {
      id: topology.selfId,
      facts,
      settings,
      given,
      replace,
      knowsCollections: true,
    };
    await this.#join(peer, request).then(undefined, (error: unknown) => {
      if (!(error instanceof PeerError)) throw error;
      throw new RedisError(error.code === 'refused' ? error.message : `ERR ${error.message}`);
    });
    await forgetRing(this.#store, name, this.#ports.system);
  }

  get #ownHost(): string {
    return this.#options.facts.host || hostOfAlone;
  }

  #join(peer: PeerId, request: JoinRequest): Deferred<unknown> {
    const body = encodeJoin(request);
    return this.#ports.transport.call(peer, membershipKinds.join, body, joinTimeoutMs);
  }

  /** Idempotent. If `establish` is still waiting for a ring, it is left unresolved. */
  stop(): void {
    for (const timer of this.#timers.splice(0)) timer.cancel();
  }

  async #foundAlone(): Promise<Belonging> {
    const { random, log, timers } = this.#ports.system;
    const { settings } = this.#options;
    const nodeId = random.bytes(nodeIdBytes);
    const identity = { ...settings, nodeId, ringKey: random.bytes(ringKeyBytes) };
    const ring = await this.#upgrade(identity);
    log.notice('founded a ring', { ...settings, nodeId: nodeId.toString('hex') });
    const belonging = await this.#rejoin({ identity, ring });
    if (this.#options.listenMs > 0) await sleepFor(timers, this.#options.listenMs);
    return belonging;
  }

  /**
   * Creates and stores the table of a single-node ring. The oldest directory format has no such
   * table.
   */
  async #upgrade(identity: Identity): Promise<RingTable> {
    const id = identity.nodeId.toString('hex');
    const { host, ...facts } = this.#factsOf(id);
    const layout = createInitialLayout([{ id, ...facts }], identity.partitions, 1);
    const members = [{ id, host: host || hostOfAlone, ...facts }];
    const ring = { layouts: [layout], reading: layout.version, pending: [], members };
    await rememberAlone(this.#store, { identity, ring }, this.#ports.system);
    return ring;
  }

  async #gather({ nodeId: known, joining }: Memory): Promise<Belonging> {
    const { system } = this.#ports;
    const { settings, isGiven, expectedNodes, replace } = this.#options;
    // A replacement belongs to an existing ring, whatever a shared configuration says.
    const bootstrap = replace === '' && (this.#options.bootstrap || expectedNodes > 0);
    const nodeId = known ?? system.random.bytes(nodeIdBytes);
    if (known === undefined) await rememberNode(this.#store, nodeId, system);
    const introductions = this.#introductions;
    const gathering = new Gathering(this.#store, system, {
      nodeId,
      settings,
      isGiven,
      seeds: this.#resolver.seeds,
      remembered: addressesOf(joining ?? ''),
      transport: this.#ports.transport,
      expectedNodes,
      bootstrap,
      replace,
      facts: () => this.#factsOf(nodeId.toString('hex')),
      ask: (peer) => introductions.ask(peer),
      discover: (peer, request) => introductions.discover(peer, request),
      join: (peer, request) => this.#join(peer, request),
    });
    introductions.enter(gathering);
    await this.#open(nodeId);
    this.#timers.push(this.#resolver.watch(tickMs, () => gathering.updateAddresses()));
    const seeds = this.#options.seeds.map(nameOfAddress);
    const say = (): void => {
      const waitingFor = gathering.waitingFor();
      system.log.notice('waiting for a ring', { waitingFor, bootstrap, seeds });
    };
    say();
    this.#every(waitLogMs, say);
    this.#every(tickMs, () => {
      gathering.updateAddresses();
      gathering.refresh();
    });
    const offer = await gathering.done;
    this.stop();
    return this.#keep(offer, gathering.addresses);
  }

  async #rejoin(membership: RingMembership): Promise<Belonging> {
    const belonging = this.#belong(membership);
    rememberWhetherAlone(this.#store, membership, this.#ports.system).listen(noop, noop);
    this.#introductions.enter(belonging.keeper);
    await this.#open(membership.identity.nodeId);
    return this.#start(belonging);
  }

  /** The connector inherits the `dialled` addresses and drops any that it does not need. */
  #keep(membership: RingMembership, dialled: readonly PeerAddress[]): Belonging {
    const belonging = this.#belong(membership);
    belonging.keeper.setSeeds(dialled);
    this.#start(belonging);
    this.#introductions.enter(belonging.keeper);
    return belonging;
  }

  async #open(nodeId: Buffer): Promise<void> {
    const { transport } = this.#ports;
    this.#introductions.listen();
    await transport.start(nodeId);
  }

  #belong(membership: RingMembership): Belonging {
    const { system } = this.#ports;
    const topology = new Topology(this.#store, system, membership);
    assert(
      topology.members.some(({ id }) => id === topology.selfId),
      'a node must be a member of its own ring',
    );
    const addresses = new Addresses(topology);
    const keeper = new Keeper(this.#ports, topology, addresses, {
      facts: () => this.#factsOf(topology.selfId),
      ask: (peer) => this.#introductions.ask(peer),
      isJoining: () => this.#isJoining,
    });
    return { topology, addresses, keeper };
  }

  #start(belonging: Belonging): Belonging {
    belonging.keeper.start();
    const dialSeeds = (): void => belonging.keeper.setSeeds(this.#resolver.memberAddresses);
    this.#timers.push(this.#resolver.watch(resolvePeriodMs, dialSeeds));
    this.#belonging = belonging;
    this.#every(tickMs, () => belonging.keeper.refresh());
    return belonging;
  }

  #factsOf(id: string): MemberFacts {
    const { facts } = this.#options;
    return {
      ...facts,
      name: facts.name || id.slice(0, 8),
      peerPort: facts.peerPort || this.#ports.transport.port,
    };
  }

  #every(periodMs: number, run: () => void): void {
    this.#timers.push(this.#ports.system.timers.every(periodMs, run));
  }
}

/** Maximum time to wait for deleted records to be purged. */
const removalMs = 10_000;
const pollMs = 50;

const whatElse = "or start it with an empty 'dir' and with seeds";

/**
 * Waits until the store is empty, so that the node can switch rings without losing data. Deleted
 * and flushed records are purged within seconds. Rejects with a `RedisError` if live data remains
 * or purging takes too long.
 */
async function emptied(store: Store, system: System, databases: number): Promise<void> {
  const { clock, timers } = system;
  const untilMs = clock.monotonicMs() + removalMs;
  while (store.records > 0) {
    refuseIfInUse(store, databases);
    if (clock.monotonicMs() > untilMs) {
      throw new RedisError(
        `ERR node is not empty yet: wait for deleted keys to be purged, ${whatElse}`,
      );
    }
    await sleepFor(timers, pollMs);
  }
}

function refuseIfInUse(store: Store, databases: number): void {
  for (let db = 0; db < maxDatabases; db += 1) {
    if (store.counter(liveKeysCounter(db)) === 0) continue;
    const way = db < databases ? 'FLUSHALL' : 'FUNCTION FLUSH';
    throw new RedisError(`ERR node is not empty: ${way}, ${whatElse}`);
  }
}

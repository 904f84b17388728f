/**
 * Finds the ring of a node at its start. The node remembers one; or it founds a ring of its own, if
 * it has neither data nor seeds; or it founds one with its seeds or joins theirs. A directory with
 * data but no readable identity is refused, because a new ring would make all its records
 * unreachable.
 *
 *   remembers nothing, no seeds   a ring of one
 *   remembers nothing, seeds      an id of its own, synced; then `gathering.ts`
 *   remembers a ring              `keeper.ts`; seeds are only more addresses
 */
import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { type Deferred, nothing } from '../../base/later.ts';
import { pause, type System, type Timer } from '../../base/runtime/ports.ts';
import { firstLayout } from '../../model/ring/claim.ts';
import type { OpenReport } from '../../storage/engine/first-open.ts';
import type { SmallFiles } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { databasesMax } from '../../storage/records/flush-stamps.ts';
import { tallyLive } from '../../storage/records/tallies.ts';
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
  "A member of a ring can start with an empty directory, its 'node-name' and 'seeds': " +
  'the other owners fill it';

export interface FoundingOptions {
  readonly settings: RingSettings;
  readonly isGiven: (directive: string) => boolean;
  readonly seeds: readonly PeerAddress[];
  readonly bootstrap: boolean;
  /** The minimum number of founding members; 0 if unset. Implies `bootstrap`. */
  readonly expectedNodes: number;
  /** Name or id of the dead member to replace; empty: none. */
  readonly replace: string;
  /** A storage that has lost its identity is read with the spare one. */
  readonly salvage: boolean;
  /**
   * How long a new ring of one waits before it serves. A member whose disk is not there founds one
   * too, and what it acknowledged until the others have told it so would be lost.
   */
  readonly listenMs: number;
  /**
   * The facts of this node. An empty name stands for the first digits of its id, an empty host for
   * the one by which others reach it, peer port 0 for the one that the transport listens on.
   */
  readonly facts: MemberFacts;
}

export interface FoundingPorts {
  readonly system: System;
  readonly files: SmallFiles;
  readonly transport: Transport;
}

/** The ring of this node, where its members are, and the keeper of its membership. */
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

/** Else a write would be acknowledged by a node that gives up what it has. */
const joins: Refusal = { of: 'writes', text: 'LOADING this node is joining a ring' };

/** Finds the ring after the store was opened, then takes part in it until `stop`. */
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

  /** Fails with an IdentityError if only the operator can help. May wait for other nodes. */
  async establish(report: OpenReport): Promise<Belonging> {
    const belonging = await this.#find(report);
    await this.#spare.follow(belonging.topology);
    return belonging;
  }

  async #find(report: OpenReport): Promise<Belonging> {
    const { settings, isGiven } = this.#options;
    // The store's own first batch goes to the disk at once: an empty node that misses one after a
    // power cut could not tell whether that was all it had.
    this.#store.sync().listen(nothing, nothing);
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
    throw new IdentityError("'replace-node' needs seeds: members of the ring to join");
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
    return new IdentityError(salvage ? what : `${what}, or keep what can be read ('salvage yes')`);
  }

  /** What an empty node refuses from the moment at which it begins to join another ring. */
  get refusal(): Refusal | undefined {
    return this.#isJoining ? joins : undefined;
  }

  /**
   * Joins the ring of the member at that address with this empty node: forgets its own ring, so
   * that the next process joins. If it fails with a RedisError, nothing has changed.
   */
  async joinAnother(address: PeerAddress): Promise<void> {
    if (this.#isJoining) throw new RedisError('ERR this node is joining a ring already');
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
    assert(topology !== undefined, 'a node that takes commands has a ring');
    if (!topology.isAlone) throw new RedisError('ERR this node is a member of a ring already');
    await emptied(this.#store, this.#ports.system, topology.identity.databases);
    const name = nameOfAddress(address);
    const isOwn = name === nameOfAddress({ host: this.#ownHost, port: this.#ports.transport.port });
    if (isOwn) throw new RedisError(`ERR ${name} is this node`);
    const peer = await this.#introductions.find(address, this.#ports.system);
    if (peer === undefined) throw new RedisError(`ERR no node of this cluster-name at ${name}`);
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

  /** May be called twice. Waiting for a ring ends without an answer. */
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
    if (this.#options.listenMs > 0) await pause(timers, this.#options.listenMs);
    return belonging;
  }

  /** Makes the table of a ring of one, which the first version did not store. */
  async #upgrade(identity: Identity): Promise<RingTable> {
    const id = identity.nodeId.toString('hex');
    const { host, ...facts } = this.#factsOf(id);
    const layout = firstLayout([{ id, ...facts }], identity.partitions, 1);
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
    rememberWhetherAlone(this.#store, membership, this.#ports.system).listen(nothing, nothing);
    this.#introductions.enter(belonging.keeper);
    await this.#open(membership.identity.nodeId);
    return this.#start(belonging);
  }

  /** The keeper inherits the `dialled` addresses, and drops those that it does not need. */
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
      'a node is a member of its ring',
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

/** How long the removal of what is deleted is waited for. */
const removalMs = 10_000;
const pollMs = 50;

const whatElse = "or start it with an empty 'dir' and with seeds";

/**
 * Whether a node has nothing to lose, so that it may give up its ring for another one. What was
 * deleted or flushed leaves the storage within seconds.
 * Settles once the storage is empty; fails with a RedisError that says what is in the way. */
async function emptied(store: Store, system: System, databases: number): Promise<void> {
  const { clock, timers } = system;
  const untilMs = clock.monotonicMs() + removalMs;
  while (store.records > 0) {
    refuseIfInUse(store, databases);
    if (clock.monotonicMs() > untilMs) {
      throw new RedisError(`ERR node is not empty yet: wait for what was deleted, ${whatElse}`);
    }
    await pause(timers, pollMs);
  }
}

function refuseIfInUse(store: Store, databases: number): void {
  for (let db = 0; db < databasesMax; db += 1) {
    if (store.tally(tallyLive(db)) === 0) continue;
    const way = db < databases ? 'FLUSHALL' : 'FUNCTION FLUSH';
    throw new RedisError(`ERR node is not empty: ${way}, ${whatElse}`);
  }
}

/**
 * An in-process network of opaque byte streams, with TCP's guarantees (in order, at most once) and
 * TCP's failure modes.
 *
 * A connection consists of two pipes. Each pipe is a queue of items with individual delays. A
 * delayed item blocks the items behind it, which then arrive as one chunk. A pipe that has lost
 * bytes never delivers again, because TCP cannot skip them.
 *
 * Chunks are borrowed: a machine's previous chunk is overwritten when it receives the next one.
 */

import type { Random, Timer, Timers } from '../../lib/base/runtime/interfaces.ts';
import { ListenError } from '../../lib/base/runtime/listening.ts';
import type {
  Listener,
  Socket,
  SocketEvents,
  Sockets,
} from '../../lib/cluster/transport/sockets.ts';
import type { PeerAddress } from '../../lib/cluster/transport/transport.ts';

export interface SimNetworkOptions {
  /** If true, all connections appear to be loopback connections. */
  readonly loopback?: boolean;
  /**
   * Returns a chunk's delay. The default is 0.1 to 0.5 ms, with 1% taking 10 to 100 times as long.
   */
  readonly delayMs?: (random: Random) => number;
}

type Accept = (socket: Socket) => SocketEvents;
type Event = 'open' | 'close' | 'reset' | 'refused';

interface Item {
  readonly payload: Event | Buffer;
  isDue: boolean;
}

interface Listening {
  readonly host: string;
  readonly port: number;
  readonly accept: Accept;
}

const maxChunkBytes = 64 * 1024;
/** One chunk in this many is split in two. */
const splitOneIn = 8;
/** Number of unread bytes that the kernel socket buffers can hold. */
const windowBytes = 4 * 1024 * 1024;
/** Linux abandons an unanswered connection attempt after about two minutes. */
const connectTimeoutMs = 127_000;
const ephemeralPort = 32_768;
const poison = 0xdd;

const endReasons = {
  close: 'closed by the other side',
  reset: 'connection reset',
  refused: 'connection refused',
} as const;

class Machine {
  readonly name: string;
  listeners: readonly Listening[] = [];
  readonly ends = new Set<Endpoint>();
  isPaused = false;
  /** Additional one-way latency of this machine's links. */
  extraLatencyMs = 0;
  /** Events to deliver when the paused process resumes. */
  waiting: (() => void)[] = [];
  lastChunk: Buffer | undefined;

  constructor(name: string) {
    this.name = name;
  }
}

/** One direction of a connection. */
class Pipe {
  readonly from: Machine;
  readonly to: Machine;
  readonly items: Item[] = [];
  isBroken = false;
  /** Number of bytes written but not yet delivered. */
  bytes = 0;

  constructor(from: Machine, to: Machine) {
    this.from = from;
    this.to = to;
  }
}

/** One end of a connection, as the process sees it. */
class Endpoint implements Socket {
  readonly machine: Machine;
  readonly remoteHost: string;
  readonly isLoopback: boolean;
  readonly #network: SimNetwork;
  readonly #out: Pipe;
  /** Undefined before the process accepts the connection and after it is closed. */
  events: SocketEvents | undefined;
  other: Endpoint | undefined;
  isClosed = false;
  connectTimer: Timer | undefined;

  constructor(network: SimNetwork, out: Pipe, loopback: boolean) {
    this.#network = network;
    this.#out = out;
    this.machine = out.from;
    this.remoteHost = out.to.name;
    this.isLoopback = loopback;
    this.machine.ends.add(this);
  }

  get out(): Pipe {
    return this.#out;
  }

  get unsentBytes(): number {
    return Math.max(0, this.#out.bytes - windowBytes);
  }

  write(parts: readonly Buffer[]): void {
    if (this.isClosed) return;
    for (const part of parts) this.#network.send(this, part);
  }

  destroy(): void {
    if (this.isClosed) return;
    this.detach();
    this.#network.sendItem(this, 'close');
  }

  /** Detaches the socket from its process, which receives no further events. */
  detach(): void {
    this.isClosed = true;
    this.events = undefined;
    this.connectTimer?.cancel();
    this.machine.ends.delete(this);
  }
}

export class SimNetwork {
  sentBytes = 0;
  /** Returns the additional one-way latency between two hosts. */
  distanceMs: (from: string, to: string) => number = () => 0;
  /** DNS: each name's answer for the machine that asks. Other hosts act as IP addresses. */
  readonly dns = new Map<string, (asker: string) => readonly string[]>();
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #loopback: boolean;
  readonly #delayMs: (random: Random) => number;
  readonly #machines = new Map<string, Machine>();
  /** Links that are cut, as `from>to` host names. */
  readonly #cuts = new Set<string>();
  /** Links on which delivery is suspended, as `from>to` host names. */
  readonly #holds = new Set<string>();
  #lastPort = ephemeralPort;

  /** `timers` must not belong to any process, and `random` should be a dedicated stream. */
  constructor(timers: Timers, random: Random, options: SimNetworkOptions = {}) {
    this.#timers = timers;
    this.#random = random;
    this.#loopback = options.loopback ?? true;
    this.#delayMs = options.delayMs ?? longTailDelayMs;
  }

  /** Returns the socket interface for processes on the given host. */
  sockets(host: string): Sockets {
    const machine = this.#machine(host);
    const resolve = (name: string) => this.dns.get(name)?.(host) ?? [name];
    return {
      listen: async ({ host: bind, port }, accept) => this.#listen(machine, bind, port, accept),
      resolve,
      connect: ({ host: name, port }, events) =>
        this.#connect(machine, { host: resolve(name)[0] ?? name, port }, events),
    };
  }

  /** Registers an additional name for a host. */
  alias(name: string, host: string): void {
    this.#machines.set(name, this.#machine(host));
  }

  /** Returns the number of open or connecting sockets on a host. */
  socketsCount(host: string): number {
    return this.#machine(host).ends.size;
  }

  /** Silently drops all traffic in one direction, including data already in flight. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`);
    for (const end of this.#machine(from).ends) {
      if (end.out.to.name === to && end.out.items.length > 0) this.#break(end.out);
    }
  }

  heal(from: string, to: string): void {
    this.#cuts.delete(`${from}>${to}`);
  }

  /** Delays traffic in one direction until `release`, like temporary packet loss. */
  hold(from: string, to: string): void {
    this.#holds.add(`${from}>${to}`);
  }

  release(from: string, to: string): void {
    this.#holds.delete(`${from}>${to}`);
    // Iterate over the receiver's sockets, because the sending process may have exited.
    for (const { other } of this.#machine(to).ends) {
      if (other?.machine === this.#machine(from)) this.#deliver(other);
    }
  }

  healAll(): void {
    this.#cuts.clear();
  }

  /** Resets all connections between two hosts and notifies both ends. */
  reset(a: string, b: string): void {
    for (const [near, far] of [
      [a, b],
      [b, a],
    ] as const) {
      for (const end of [...this.#machine(near).ends]) {
        if (end.remoteHost === far) this.#resetEndpoint(end);
      }
    }
  }

  /** Sets the additional one-way latency between this host and all others. */
  setExtraLatency(host: string, extraLatencyMs: number): void {
    this.#machine(host).extraLatencyMs = extraLatencyMs;
  }

  pause(host: string): void {
    this.#machine(host).isPaused = true;
  }

  resume(host: string): void {
    const machine = this.#machine(host);
    const { waiting } = machine;
    machine.isPaused = false;
    machine.waiting = [];
    for (const run of waiting) this.#timers.soon(() => this.#enter(machine, run));
  }

  /** Simulates a process crash: the kernel resets all its connections. */
  crash(host: string): void {
    const machine = this.#machine(host);
    machine.listeners = [];
    machine.isPaused = false;
    machine.waiting = [];
    for (const end of [...machine.ends]) {
      end.detach();
      const { items } = end.out;
      const kept = this.#random.below(items.length + 1);
      if (!end.out.isBroken && this.#random.below(2) === 0) items.length = kept;
      this.sendItem(end, 'reset');
    }
  }

  send(end: Endpoint, bytes: Buffer): void {
    this.sentBytes += bytes.length;
    for (let at = 0; at < bytes.length;) {
      let upTo = Math.min(bytes.length, at + maxChunkBytes);
      if (upTo - at > 1 && this.#random.below(splitOneIn) === 0) {
        upTo = at + 1 + this.#random.below(upTo - at - 1);
      }
      this.sendItem(end, Buffer.from(bytes.subarray(at, upTo)));
      at = upTo;
    }
  }

  sendItem(end: Endpoint, payload: Event | Buffer): void {
    const pipe = end.out;
    if (typeof payload !== 'string') pipe.bytes += payload.length;
    if (this.#isCut(pipe)) this.#break(pipe);
    if (pipe.isBroken) return;
    const item = { payload, isDue: false };
    pipe.items.push(item);
    const { from, to } = pipe;
    const extraLatencyMs =
      from === to
        ? 0
        : from.extraLatencyMs + to.extraLatencyMs + this.distanceMs(from.name, to.name);
    this.#timers.after(extraLatencyMs + this.#delayMs(this.#random), () => {
      item.isDue = true;
      this.#deliver(end);
    });
  }

  /** Stops all delivery on a pipe. Lost bytes still count as unsent, as in the sender's kernel. */
  #break(pipe: Pipe): void {
    pipe.isBroken = true;
    pipe.items.length = 0;
  }

  #enter(machine: Machine, run: () => void): void {
    if (machine.isPaused) machine.waiting.push(run);
    else run();
  }

  /** Delivers the first item if it is due, coalesced with any due data directly behind it. */
  #deliver(from: Endpoint): void {
    const { items } = from.out;
    const to = from.other;
    if (items[0]?.isDue !== true || to === undefined) return;
    if (this.#holds.has(`${from.machine.name}>${to.machine.name}`)) return;
    if (to.isClosed) this.#deliverToClosed(from);
    else if (to.machine.isPaused) to.machine.waiting.push(() => this.#deliver(from));
    else if (to.events !== undefined) {
      this.#deliverTo(to, items);
      if (items[0]?.isDue === true) this.#timers.soon(() => this.#deliver(from));
    }
  }

  #deliverTo(to: Endpoint, items: Item[]): void {
    const payload = items.shift()?.payload;
    if (payload === 'open') {
      to.connectTimer?.cancel();
      to.events?.onOpen();
    } else if (typeof payload === 'string') this.#notifyClosed(to, endReasons[payload]);
    else if (payload !== undefined) {
      const bytes = [payload];
      for (let next = items[0]; next?.isDue && typeof next.payload !== 'string'; next = items[0]) {
        bytes.push(next.payload);
        items.shift();
      }
      this.#deliverChunk(to, bytes.length === 1 ? payload : Buffer.concat(bytes));
    }
  }

  #deliverToClosed(from: Endpoint): void {
    const { items } = from.out;
    const needsReset = items.some(
      ({ payload }) => typeof payload !== 'string' || payload === 'open',
    );
    items.length = 0;
    if (needsReset) this.#sendReset(from);
  }

  #deliverChunk(end: Endpoint, chunk: Buffer): void {
    const { machine, events, other } = end;
    if (other !== undefined) other.out.bytes -= chunk.length;
    machine.lastChunk?.fill(poison);
    machine.lastChunk = chunk;
    events?.onBytes(chunk);
  }

  #notifyClosed(end: Endpoint, reason: string): void {
    const { events } = end;
    end.detach();
    events?.onClose(reason);
  }

  /** Sends a reset, as a kernel does when it receives data for an unknown connection. */
  #sendReset(end: Endpoint): void {
    const { from, to } = end.out;
    if (this.#cuts.has(`${to.name}>${from.name}`)) return;
    this.#timers.after(this.#delayMs(this.#random), () => this.#resetEndpoint(end));
  }

  /** Resets one end of a connection and notifies its process in a later tick. */
  #resetEndpoint(end: Endpoint): void {
    this.#break(end.out);
    this.#timers.soon(() =>
      this.#enter(end.machine, () => {
        if (!end.isClosed) this.#notifyClosed(end, 'connection reset');
      }),
    );
  }

  #listen(machine: Machine, host: string, port: number, accept: Accept): Listener {
    const isTaken = machine.listeners.some((other) => other.host === host && other.port === port);
    if (isTaken) throw new ListenError(`${host}:${port}`, 'EADDRINUSE', '', 'peer-port');
    if (port === 0) this.#lastPort += 1;
    const listening = { host, port: port === 0 ? this.#lastPort : port, accept };
    machine.listeners = [...machine.listeners, listening];
    return {
      port: listening.port,
      close: async () => {
        machine.listeners = machine.listeners.filter((other) => other !== listening);
      },
    };
  }

  #connect(from: Machine, { host, port }: PeerAddress, events: SocketEvents): Socket {
    const to = host === '127.0.0.1' || host === 'localhost' ? from : this.#machine(host);
    const near = new Endpoint(this, new Pipe(from, to), this.#loopback);
    const far = new Endpoint(this, new Pipe(to, from), this.#loopback);
    near.events = events;
    near.other = far;
    far.other = near;
    near.connectTimer = this.#timers.after(connectTimeoutMs, () =>
      this.#enter(from, () => this.#notifyClosed(near, 'connect timed out')),
    );
    if (this.#isCut(near.out)) {
      this.#break(near.out);
      far.detach();
    } else {
      this.#timers.after(this.#delayMs(this.#random), () => this.#admit(near, far, port));
    }
    return near;
  }

  /** Completes the handshake, which the kernel does even while the process is paused. */
  #admit(near: Endpoint, far: Endpoint, port: number): void {
    if (near.isClosed || far.isClosed || this.#isCut(near.out)) {
      far.detach();
      return;
    }
    const listening = far.machine.listeners.find((one) => one.port === port);
    if (listening === undefined) {
      this.sendItem(far, 'refused');
      far.detach();
      return;
    }
    this.sendItem(far, 'open');
    this.#enter(far.machine, () => {
      if (far.isClosed) return;
      far.events = listening.accept(far);
      this.#timers.soon(() => this.#deliver(near));
    });
  }

  #isCut(pipe: Pipe): boolean {
    return this.#cuts.has(`${pipe.from.name}>${pipe.to.name}`);
  }

  #machine(name: string): Machine {
    const known = this.#machines.get(name);
    if (known !== undefined) return known;
    const machine = new Machine(name);
    this.#machines.set(name, machine);
    return machine;
  }
}

function longTailDelayMs(random: Random): number {
  const usualMs = 0.1 + random.below(4000) / 10_000;
  return random.below(100) > 0 ? usualMs : usualMs * (10 + random.below(90));
}

/**
 * A single real node (`createNode`) on a simulated disk and virtual time. Tests can send it
 * commands, crash it and restart it on the same disk.
 */
import { Deferred, isPromise, type MaybePromise } from '../../lib/base/maybe-promise.ts';
import type { System } from '../../lib/base/runtime/interfaces.ts';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import { PeerTransport } from '../../lib/cluster/transport/peer-transport.ts';
import { Session } from '../../lib/commands/session/session.ts';
import type { Reply } from '../../lib/redis/resp/reply.ts';
import { Config } from '../../lib/server/config/config.ts';
import { createNode, type Node } from '../../lib/server/node/node.ts';
import { createProcessDeps, toPlainReply } from '../support/fake-node.ts';
import { silentLog } from '../support/logs.ts';
import { SimNetwork } from './sim-network.ts';
import { SimStorage } from './sim-storage.ts';
import { VirtualTime } from './virtual-time.ts';

type Word = string | number | Buffer;

const host = 'n1';
const { hashes } = createRealSystem(silentLog);

export class SimNode {
  readonly time: VirtualTime;
  readonly disk: SimStorage;
  readonly config = new Config();
  readonly #network: SimNetwork;
  #node: Node | undefined;
  /** Incremented when the process exits, so that its timers no longer fire. */
  #incarnation = 0;
  #sessions = 0;

  constructor(seed: number, directives: Readonly<Record<string, string>> = {}) {
    this.time = new VirtualTime(seed);
    this.#network = new SimNetwork(this.time.timers(), this.time.stream('network'));
    this.disk = new SimStorage(this.time.timers(), this.time.random);
    for (const [name, value] of Object.entries({ 'cache-bytes': '1mb', ...directives })) {
      this.config.applyDirective(name, value.split(' '));
    }
  }

  async start(): Promise<this> {
    const incarnation = this.#incarnation;
    const system = { ...this.time.system(() => incarnation === this.#incarnation), hashes };
    const starting = createNode(this.config, {
      system,
      storage: this.disk,
      transport: this.#transport(system),
      ...createProcessDeps(),
    });
    this.#node = await this.time.run(starting);
    return this;
  }

  /** Kills the process. With `power`, unsynced data may be lost. `start` recovers from the disk. */
  crash(kind: 'process' | 'power'): void {
    this.#incarnation += 1;
    this.disk.crash(kind);
    this.#network.crash(host);
    this.#node = undefined;
  }

  async stop(): Promise<void> {
    await this.time.run(this.#running.stop());
    this.#incarnation += 1;
    this.#node = undefined;
  }

  async verified(): Promise<void> {
    await this.time.run(this.#running.verified);
  }

  session(): Session {
    this.#sessions += 1;
    const session = new Session(this.#sessions, 'sim', 'sim', this.time.nowMs);
    session.authenticated = true;
    return session;
  }

  /** Starts a command without advancing virtual time. */
  begin(session: Session, ...words: readonly Word[]): Deferred<unknown> {
    const args = words.map((word) => (Buffer.isBuffer(word) ? word : Buffer.from(String(word))));
    const result = new Deferred<unknown>();
    const reply = this.execute(session, args);
    if (isPromise(reply)) void reply.then((value) => result.resolve(toPlainReply(value)));
    else result.resolve(toPlainReply(reply));
    return result;
  }

  /** Dispatches a request as the server would. `args` is borrowed. */
  execute(session: Session, args: readonly Buffer[]): MaybePromise<Reply> {
    return this.#running.dispatch.execute(session, args);
  }

  /** Runs a command on a new session and returns the reply as plain data. */
  run(...words: readonly Word[]): Promise<unknown> {
    return this.time.run(this.begin(this.session(), ...words));
  }

  /** Creates a transport on a network that has no other nodes. */
  #transport(system: System): PeerTransport {
    return new PeerTransport(this.#network.sockets(host), system, {
      clusterName: 'sim',
      secret: '',
      binds: [host],
      port: 17_000,
      maxFrameBytes: 1024 * 1024,
    });
  }

  get #running(): Node {
    if (this.#node === undefined) throw new Error('the node is down');
    return this.#node;
  }
}

/**
 * Scripts are known everywhere: what a client loads at one node goes to all members that are up,
 * and to each that comes up later. A node that is asked for a script it does not know asks the
 * others.
 */
import { emptyBytes, own } from '../../base/bytes.ts';
import { type Later, nothing } from '../../base/later.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import { unitKinds } from './peer-kinds.ts';

/** The scripts of this node, as text. */
export interface ScriptSources {
  /** `sha1`: in lower case. */
  sourceOf(sha1: string): Buffer | undefined;
  /** The scripts that stay until they are flushed. */
  loaded(): Iterable<Buffer>;
  learn(source: Buffer): void;
  flush(): void;
}

/** The names of function libraries, which are stored like data: reading by name is quick. */
interface FunctionNames {
  /** Those that this node knows. */
  names(): Iterable<string>;
  /** These have been stored or deleted, and perhaps others. */
  changed(names: readonly string[]): void;
}

export interface ScriptExchangePorts {
  others(): Iterable<PeerId>;
  /** One that stands still is down, though its link is not. */
  isUp(peer: PeerId): boolean;
  /** Throws a RedisError for a node that is no member. */
  refuse(from: PeerId): void;
}

export interface KnownScripts {
  readonly scripts: ScriptSources;
  /** The compiled function libraries. */
  readonly functions: FunctionNames;
}

type Links = Pick<Transport, 'handle' | 'call' | 'isConnected'>;

const timeoutMs = 2000;

export class ScriptExchange {
  readonly #transport: Links;
  readonly #ports: ScriptExchangePorts;
  #known: KnownScripts | undefined;

  constructor(transport: Links, ports: ScriptExchangePorts) {
    this.#transport = transport;
    this.#ports = ports;
  }

  /** Answers other members from now on. */
  start(known: KnownScripts): void {
    const { refuse } = this.#ports;
    const { scripts, functions } = known;
    this.#known = known;
    this.#transport.handle(unitKinds.script, ({ from, body }) => {
      refuse(from);
      scripts.learn(own(body));
      return emptyBytes;
    });
    this.#transport.handle(unitKinds.scriptOf, ({ from, body }) => {
      refuse(from);
      return scripts.sourceOf(body.toString('latin1')) ?? emptyBytes;
    });
    this.#transport.handle(unitKinds.noScripts, ({ from }) => {
      refuse(from);
      scripts.flush();
      return emptyBytes;
    });
    this.#transport.handle(unitKinds.functions, ({ from, body }) => {
      refuse(from);
      functions.changed(body.length === 0 ? [] : body.toString('latin1').split(' '));
      return emptyBytes;
    });
  }

  /** It may have started anew, and know none. */
  peerUp(peer: PeerId): void {
    if (this.#known === undefined) return;
    const { scripts, functions } = this.#known;
    const send = (kind: number, body: Buffer): void => {
      this.#transport.call(peer, kind, body, timeoutMs).listen(nothing, nothing);
    };
    for (const source of scripts.loaded()) send(unitKinds.script, source);
    const names = textOf(functions.names());
    if (names.length > 0) send(unitKinds.functions, names);
  }

  functionsChanged(names: readonly string[]): Later<void> {
    return this.#tell(unitKinds.functions, textOf(names));
  }

  /** Settles once all members that are up know the script. */
  share(source: Buffer): Later<void> {
    return this.#tell(unitKinds.script, source);
  }

  flush(): Later<void> {
    return this.#tell(unitKinds.noScripts, emptyBytes);
  }

  /** Asks the others one after the other. */
  async find(sha1: string): Promise<Buffer | undefined> {
    for (const peer of this.#reachable) {
      if (!this.#ports.isUp(peer)) continue;
      const answer = this.#transport.call(peer, unitKinds.scriptOf, Buffer.from(sha1), timeoutMs);
      const source = await answer.then(own, () => emptyBytes);
      if (source.length > 0) return source;
    }
    return undefined;
  }

  get #reachable(): readonly PeerId[] {
    return [...this.#ports.others()].filter((peer) => this.#transport.isConnected(peer));
  }

  /** One that is down gets it when it goes on, and is not waited for. */
  #tell(kind: number, body: Buffer): Later<void> {
    const peers = this.#reachable;
    if (peers.length === 0) return undefined;
    const told = peers.map((peer) => {
      const answer = this.#transport.call(peer, kind, body, timeoutMs).then(nothing, nothing);
      return this.#ports.isUp(peer) ? answer : undefined;
    });
    return Promise.all(told).then(nothing);
  }
}

/** Names of libraries have no spaces. */
function textOf(names: Iterable<string>): Buffer {
  return Buffer.from([...names].join(' '), 'latin1');
}

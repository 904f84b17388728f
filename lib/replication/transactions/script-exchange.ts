/**
 * Distributes scripts across the ring. A script loaded on one node is sent to all members that are
 * up, and to the others when they come up. A node that is asked to run an unknown script fetches it
 * from its peers.
 */
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { type MaybePromise, noop } from '../../base/later.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import { unitKinds } from './peer-kinds.ts';

/** Access to the source text of this node's scripts. */
export interface ScriptSources {
  /** `sha1` must be in lower case. */
  sourceOf(sha1: string): Buffer | undefined;
  /** Returns the scripts that are retained until SCRIPT FLUSH. */
  loaded(): Iterable<Buffer>;
  learn(source: Buffer): void;
  flush(): void;
}

/**
 * Function libraries are stored like ordinary data, so peers exchange only their names, which allow
 * a fast lookup.
 */
interface FunctionNames {
  /** Returns the names of the libraries known to this node. */
  names(): Iterable<string>;
  /** Called when libraries were stored or deleted. The list of names may be incomplete. */
  changed(names: readonly string[]): void;
}

export interface ScriptExchangePorts {
  others(): Iterable<PeerId>;
  /** A stalled peer counts as down even though its link is still connected. */
  isUp(peer: PeerId): boolean;
  /** Throws a RedisError if `from` is not a ring member. */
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

  /** Registers the message handlers. */
  start(known: KnownScripts): void {
    const { refuse } = this.#ports;
    const { scripts, functions } = known;
    this.#known = known;
    this.#transport.handle(unitKinds.script, ({ from, body }) => {
      refuse(from);
      scripts.learn(ownedCopy(body));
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

  /** Sends all scripts and library names to a peer that came up, since it may have restarted. */
  peerUp(peer: PeerId): void {
    if (this.#known === undefined) return;
    const { scripts, functions } = this.#known;
    const send = (kind: number, body: Buffer): void => {
      this.#transport.call(peer, kind, body, timeoutMs).listen(noop, noop);
    };
    for (const source of scripts.loaded()) send(unitKinds.script, source);
    const names = textOf(functions.names());
    if (names.length > 0) send(unitKinds.functions, names);
  }

  functionsChanged(names: readonly string[]): MaybePromise<void> {
    return this.#tell(unitKinds.functions, textOf(names));
  }

  /** Resolves once all members that are up have received the script. */
  share(source: Buffer): MaybePromise<void> {
    return this.#tell(unitKinds.script, source);
  }

  flush(): MaybePromise<void> {
    return this.#tell(unitKinds.noScripts, emptyBytes);
  }

  /** Fetches a script by querying peers one at a time. */
  async find(sha1: string): Promise<Buffer | undefined> {
    for (const peer of this.#reachable) {
      if (!this.#ports.isUp(peer)) continue;
      const answer = this.#transport.call(peer, unitKinds.scriptOf, Buffer.from(sha1), timeoutMs);
      const source = await answer.then(ownedCopy, () => emptyBytes);
      if (source.length > 0) return source;
    }
    return undefined;
  }

  get #reachable(): readonly PeerId[] {
    return [...this.#ports.others()].filter((peer) => this.#transport.isConnected(peer));
  }

  /**
   * Sends to all connected peers, but waits only for those that are up. A stalled peer gets the
   * message when it resumes.
   */
  #tell(kind: number, body: Buffer): MaybePromise<void> {
    const peers = this.#reachable;
    if (peers.length === 0) return undefined;
    const told = peers.map((peer) => {
      const answer = this.#transport.call(peer, kind, body, timeoutMs).then(noop, noop);
      return this.#ports.isUp(peer) ? answer : undefined;
    });
    return Promise.all(told).then(noop);
  }
}

/** Spaces are safe as separators, because library names cannot contain them. */
function textOf(names: Iterable<string>): Buffer {
  return Buffer.from([...names].join(' '), 'latin1');
}

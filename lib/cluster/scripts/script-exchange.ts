/**
 * Distributes scripts across the ring. A script loaded on one node is sent to all members that are
 * up, and to the others when they come up. A node that is asked to run an unknown script fetches it
 * from its peers. A request to kill a script goes to all members, since it may run on any.
 */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { maxBusyMs } from '../transport/busy-periods.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';

export type ScriptKind = 'script' | 'function';

/** Sent as indexes, so the order must not change. If replies differ, the first in this list wins. */
const killOutcomes = [
  'killed',
  'other-kind',
  'unkillable',
  'unknown',
  'unreachable',
  'not-busy',
] as const;

/**
 * `unknown` means that a member has not answered. It kills its script if the request still arrives.
 * `unreachable` means that the request could not be sent to a member.
 */
export type KillOutcome = (typeof killOutcomes)[number];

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
  invalidate(names: readonly string[]): void;
}

export interface ScriptExchangeDeps {
  others(): Iterable<PeerId>;
  /** A stalled peer counts as down even though its link is still connected. */
  isUp(peer: PeerId): boolean;
}

export interface KnownScripts {
  readonly scripts: ScriptSources;
  /** The compiled function libraries. */
  readonly functions: FunctionNames;
  readonly busyScripts: { kill(kind: ScriptKind): KillOutcome };
}

type Links = Pick<Transport, 'handle' | 'call' | 'isConnected'>;

const timeoutMs = 2000;

export class ScriptExchange {
  readonly #transport: Links;
  readonly #deps: ScriptExchangeDeps;
  #known: KnownScripts | undefined;

  constructor(transport: Links, deps: ScriptExchangeDeps) {
    this.#transport = transport;
    this.#deps = deps;
  }

  /** Registers the message handlers. */
  start(known: KnownScripts): void {
    const { scripts, functions, busyScripts } = known;
    this.#known = known;
    this.#transport.handle(peerKinds.script, ({ body }) => {
      scripts.learn(ownedCopy(body));
      return emptyBytes;
    });
    this.#transport.handle(peerKinds.fetchScript, ({ body }) => {
      return scripts.sourceOf(body.toString('latin1')) ?? emptyBytes;
    });
    this.#transport.handle(peerKinds.flushScripts, () => {
      scripts.flush();
      return emptyBytes;
    });
    this.#transport.handle(peerKinds.functions, ({ body }) => {
      functions.invalidate(body.length === 0 ? [] : body.toString('latin1').split(' '));
      return emptyBytes;
    });
    this.#transport.handle(peerKinds.killScript, ({ body }) => {
      const outcome = busyScripts.kill(body.toString() === 'function' ? 'function' : 'script');
      return Buffer.of(killOutcomes.indexOf(outcome));
    });
  }

  /** Sends all scripts and library names to a peer that came up, since it may have restarted. */
  peerUp(peer: PeerId): void {
    if (this.#known === undefined) return;
    const { scripts, functions } = this.#known;
    const send = (kind: number, body: Buffer): void => {
      this.#transport.call(peer, kind, body, timeoutMs).listen(noop, noop);
    };
    for (const source of scripts.loaded()) send(peerKinds.script, source);
    const names = encodeNames(functions.names());
    if (names.length > 0) send(peerKinds.functions, names);
  }

  functionsChanged(names: readonly string[]): MaybePromise<void> {
    return this.#broadcast(peerKinds.functions, encodeNames(names));
  }

  /** Resolves once all members that are up have received the script. */
  share(source: Buffer): MaybePromise<void> {
    return this.#broadcast(peerKinds.script, source);
  }

  flush(): MaybePromise<void> {
    return this.#broadcast(peerKinds.flushScripts, emptyBytes);
  }

  /**
   * Kills the script of another member, and resolves as soon as one has done so. Members that are down
   * are asked too, because the script itself may keep one from answering.
   */
  kill(kind: ScriptKind): Promise<KillOutcome> {
    return new Promise((resolve, reject) => {
      const asked = [...this.#deps.others()].map(async (peer) => {
        const outcome = await this.#killOn(peer, kind);
        if (outcome === 'killed') resolve(outcome);
        return outcome;
      });
      Promise.all(asked).then((outcomes) => {
        resolve(killOutcomes.find((outcome) => outcomes.includes(outcome)) ?? 'not-busy');
      }, reject);
    });
  }

  #killOn(peer: PeerId, kind: ScriptKind): PromiseLike<KillOutcome> {
    const waitMs = this.#deps.isUp(peer) ? maxBusyMs : timeoutMs;
    return this.#transport.call(peer, peerKinds.killScript, Buffer.from(kind), waitMs).then(
      (reply) => killOutcomes[reply[0] ?? -1] ?? 'unknown',
      (error) => {
        if (!(error instanceof PeerError)) throw error;
        // The member is still starting, or runs an older release in which scripts cannot be killed.
        if (error.code === 'refused') return 'not-busy';
        return error.wasSent ? 'unknown' : 'unreachable';
      },
    );
  }

  /** Fetches a script by querying peers one at a time. */
  async find(sha1: string): Promise<Buffer | undefined> {
    for (const peer of this.#reachable) {
      if (!this.#deps.isUp(peer)) continue;
      const response = this.#transport.call(
        peer,
        peerKinds.fetchScript,
        Buffer.from(sha1),
        timeoutMs,
      );
      const source = await response.then(ownedCopy, () => emptyBytes);
      if (source.length > 0) return source;
    }
    return undefined;
  }

  get #reachable(): readonly PeerId[] {
    return [...this.#deps.others()].filter((peer) => this.#transport.isConnected(peer));
  }

  /**
   * Sends to all connected peers, but waits only for those that are up. A stalled peer gets the
   * message when it resumes.
   */
  #broadcast(kind: number, body: Buffer): MaybePromise<void> {
    const peers = this.#reachable;
    if (peers.length === 0) return undefined;
    const sent = peers.map((peer) => {
      const response = this.#transport.call(peer, kind, body, timeoutMs).then(noop, noop);
      return this.#deps.isUp(peer) ? response : undefined;
    });
    return Promise.all(sent).then(noop);
  }
}

/** Spaces are safe as separators, because library names cannot contain them. */
function encodeNames(names: Iterable<string>): Buffer {
  return Buffer.from([...names].join(' '), 'latin1');
}

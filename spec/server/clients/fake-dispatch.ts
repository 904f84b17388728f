/**
 * A fake dispatcher for connection tests, with commands that reply on demand, return large replies
 * or close the connection. `TestServer` serves it on a free port.
 */
import { andThen, Deferred, type MaybePromise } from '../../../lib/base/maybe-promise.ts';
import type { Dispatch } from '../../../lib/commands/core/dispatch.ts';
import type { PipelineOverlap } from '../../../lib/commands/metadata/command-metadata.ts';
import type { Session } from '../../../lib/commands/session/session.ts';
import { ErrorReply, noReply, ok, pong, type Reply } from '../../../lib/redis/resp/reply.ts';
import { ClientRegistry } from '../../../lib/server/clients/client-registry.ts';
import { RespServer } from '../../../lib/server/clients/resp-server.ts';
import { Config } from '../../../lib/server/config/config.ts';
import { createUsers } from '../../support/fake-node.ts';
import { RecordingLog } from '../../support/logs.ts';
import { ManualTime } from '../../support/manual-time.ts';

type Handler = (session: Session, args: readonly Buffer[]) => MaybePromise<Reply>;

class FakeDispatch implements Dispatch {
  readonly time = new ManualTime();
  /** Requests as text, in the order in which they started. */
  readonly started: string[] = [];
  readonly #pending = new Map<string, Deferred<Reply>>();
  /** Called by the CUT command to close its own connection. */
  disconnect: (session: Session) => void = () => {};
  /** Called to complete a WRITE at the end of the event-loop iteration in which it arrived. */
  commit: (answer: Deferred<Reply>) => void = () => {};

  /**
   * LATER and PROMISE may overlap with other requests; ALONE and SLOWLY are exclusive. DECIDED and
   * UNDECIDED let later requests start only if their reply is known before the commit.
   */
  readonly #handlers: { readonly [name: string]: Handler } = {
    PING: () => pong,
    ECHO: (_, [, text]) => text ?? '',
    SILENCE: () => noReply,
    LATER: (_, [, name]) => this.#createPendingReply(`${name}`),
    ALONE: (_, [, name]) => this.#createPendingReply(`${name}`),
    UNDECIDED: (_, [, name]) => this.#createPendingReply(`${name}`),
    DECIDED: (_, [, name]) => {
      const answer = this.#createPendingReply(`${name}`);
      answer.expect(`${name}`);
      return answer;
    },
    WRITE: (_, [, name]) => {
      const answer = this.#createPendingReply(`${name}`);
      this.time.inPhase('append', () => this.commit(answer));
      return answer;
    },
    PROMISE: (_, [, name]) => Promise.resolve(`${name}`),
    SLOWLY: (_, [, text]) => Promise.resolve(`${text}`),
    BYTES: (_, [, count]) => Buffer.alloc(Number(count), 'x'),
    BUSY: () => {
      const until = performance.now() + 3;
      while (performance.now() < until);
      return ok;
    },
    AUTH: (session) => {
      session.authenticated = true;
      return ok;
    },
    HELLO: (session) => {
      session.protocol = 3;
      return null;
    },
    QUIT: (session) => {
      session.closing = true;
      return ok;
    },
    CUT: (session) => {
      this.disconnect(session);
      return ok;
    },
    QUITLATER: (session, [, name]) =>
      andThen(this.#createPendingReply(`${name}`), (reply) => {
        session.closing = true;
        return reply;
      }),
  };

  prefetch(): void {}

  heartbeat(): void {}

  find(): undefined {}

  overlaps(_session: Session, args: readonly Buffer[]): PipelineOverlap {
    if (`${args[0]}`.endsWith('DECIDED')) return 'after-execution';
    return !['ALONE', 'SLOWLY', 'QUITLATER'].includes(`${args[0]}`);
  }

  execute(session: Session, args: readonly Buffer[]): MaybePromise<Reply> {
    this.started.push(args.join(' '));
    const handler = this.#handlers[`${args[0]}`.toUpperCase()];
    if (handler === undefined) return new ErrorReply(`ERR unknown command '${args[0]}'`);
    return handler(session, args);
  }

  /** Completes the pending request with the given name. */
  answer(name: string, reply: Reply = name): void {
    const deferred = this.#pending.get(name);
    if (deferred === undefined) throw new Error(`${name} has not started`);
    this.#pending.delete(name);
    if (deferred.isExpected) deferred.confirm();
    else deferred.resolve(reply);
  }

  isPending(name: string): boolean {
    return this.#pending.has(name);
  }

  #createPendingReply(name: string): Deferred<Reply> {
    const deferred = new Deferred<Reply>();
    this.#pending.set(name, deferred);
    return deferred;
  }
}

export class TestServer {
  readonly dispatch = new FakeDispatch();
  readonly registry = new ClientRegistry();
  readonly settings = new Config();
  readonly log = new RecordingLog();
  readonly time = this.dispatch.time;
  readonly server: RespServer;

  constructor(settings: { readonly [name: string]: string } = {}) {
    this.settings.set(Object.entries(settings));
    this.dispatch.disconnect = ({ id }) => this.registry.byId(id)?.kill('now');
    this.server = new RespServer(
      this.dispatch,
      {
        registry: this.registry,
        settings: this.settings,
        users: createUsers(this.settings),
        system: this.time.system(this.log),
      },
      { binds: ['127.0.0.1'], port: 0 },
    );
  }

  get port(): number {
    return this.server.port;
  }

  async close(): Promise<void> {
    for (const client of this.registry.all()) client.kill('now');
    await this.server.close();
  }
}

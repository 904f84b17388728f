/**
 * A dispatcher whose underlying node can be replaced. When an empty node joins a ring, it restarts
 * in-process with that ring's key and settings while its clients stay connected.
 */
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { CommandEntry } from '../core/command.ts';
import type { Dispatch } from '../core/dispatch.ts';
import type { PipelineOverlap } from '../metadata/command-metadata.ts';
import type { Clients } from '../session/clients.ts';
import type { Session } from '../session/session.ts';

const loading = 'LOADING Redis is loading the dataset in memory';

const unblocked = new ErrorReply('UNBLOCKED force unblock from blocking operation, joining a ring');

/**
 * Unblocks blocked clients and disconnects tracking and MONITOR clients, because their state does
 * not carry over to the new node.
 */
export function releaseClients(clients: Pick<Clients, 'all'>): void {
  for (const client of clients.all()) {
    const { wait, caching, isMonitor } = client.session;
    wait?.end(unblocked);
    if (caching !== undefined || isMonitor) client.kill('after-replies');
  }
}

export class SwitchingDispatch implements Dispatch {
  /** Undefined before the first node has started, and during a switch. */
  #current: Dispatch | undefined;

  /** Rejects requests with LOADING until `next` resolves, then routes them to the new node. */
  async switchTo<T extends { readonly dispatch: Dispatch }>(next: Promise<T>): Promise<T> {
    this.#current = undefined;
    const node = await next;
    this.#current = node.dispatch;
    return node;
  }

  find(args: readonly Buffer[]): CommandEntry | undefined {
    return this.#current?.find(args);
  }

  overlaps(session: Session, args: readonly Buffer[], command?: CommandEntry): PipelineOverlap {
    return this.#current?.overlaps(session, args, command) ?? false;
  }

  prefetch(requests: readonly (readonly Buffer[])[]): void {
    this.#current?.prefetch(requests);
  }

  heartbeat(): void {
    this.#current?.heartbeat();
  }

  execute(session: Session, args: readonly Buffer[], command?: CommandEntry): MaybePromise<Reply> {
    const current = this.#current;
    return current === undefined
      ? new ErrorReply(loading)
      : current.execute(session, args, command);
  }
}

/** The connections of this node and their counters, for commands such as CLIENT LIST and INFO. */
import type { Client, Clients, TrafficCounters } from '../../commands/session/clients.ts';

export class ClientRegistry implements Clients, TrafficCounters {
  connectionsReceived = 0;
  connectionsRejected = 0;
  bytesRead = 0;
  bytesWritten = 0;
  outputLimitDisconnections = 0;
  queryLimitDisconnections = 0;

  /** Clients by ID, oldest first. */
  readonly #clients = new Map<number, Client>();
  #lastId = 0;
  #idsAbove = 0;

  get count(): number {
    return this.#clients.size;
  }

  all(): readonly Client[] {
    return [...this.#clients.values()];
  }

  byId(id: number): Client | undefined {
    return this.#clients.get(id);
  }

  startIdsAfter(id: number): void {
    this.#idsAbove = id;
  }

  /** Allocates a client ID. IDs are never reused. */
  nextId(): number {
    this.#lastId += 1;
    return this.#idsAbove + this.#lastId;
  }

  add(client: Client): void {
    this.#clients.set(client.session.id, client);
  }

  remove(client: Client): void {
    this.#clients.delete(client.session.id);
  }
}

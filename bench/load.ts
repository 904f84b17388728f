/**
 * Generates load from this process for a fixed duration. In a closed loop, each connection sends a
 * pipeline of commands and waits for the replies. In an open loop, commands are sent on a fixed
 * schedule and latency is measured from the scheduled time. This avoids coordinated omission: a
 * server stall shows up in every command that was due during it.
 */
import { Histogram } from './histogram.ts';
import { type Endpoint, LoadConnection, nowMicros } from './load-connection.ts';
import { RequestWriter, type Traffic } from './request-writer.ts';

export type LoadPacing =
  | { readonly kind: 'closed'; readonly pipeline: number }
  | { readonly kind: 'open'; readonly perSecond: number };

export interface Load {
  /** Connections are distributed round-robin over these endpoints. */
  readonly endpoints: readonly Endpoint[];
  readonly connectionsCount: number;
  readonly pace: LoadPacing;
  readonly traffic: Traffic;
  readonly seconds: number;
  /** Stops a closed loop early after this many commands. */
  readonly maxCommands?: number;
  /** Sends `WAIT 1` after each pipeline that contains a write. */
  readonly waitsForReplica?: boolean;
}

export interface LoadResult {
  /** Successful commands. Failed ones count only in `errorsCount`. */
  readonly commandsCount: number;
  readonly writesCount: number;
  readonly seconds: number;
  /** The bucket counts of a `Histogram` of latencies in microseconds. */
  readonly latencyCounts: Float64Array;
  readonly errorsCount: number;
  /** Empty if no error occurred. */
  readonly firstError: string;
  /** CPU time used by the load generator. */
  readonly cpuMicros: number;
}

type Send = (connection: LoadConnection, count: number, dueMicros: number) => void;

/**
 * Sleep between iterations of the open loop. It uses Atomics.wait, because Node's timers would add
 * a millisecond.
 */
const sleepMs = 0.25;
const sleepCell = new Int32Array(new SharedArrayBuffer(4));

export async function runLoad(load: Load): Promise<LoadResult> {
  const latencies = new Histogram();
  let errorsCount = 0;
  let firstError = '';
  const writer = new RequestWriter(load.traffic, Math.random);
  const sink = {
    repliesCount: writer.repliesCount,
    onReply: (latencyMicros: number) => latencies.record(latencyMicros),
    onError: ({ message }: Error) => {
      errorsCount += 1;
      firstError ||= message;
    },
  };
  const connections = await Promise.all(
    Array.from({ length: load.connectionsCount }, (_, index) =>
      LoadConnection.open(roundRobin(load.endpoints, index), sink),
    ),
  );
  const send: Send = (connection, count, dueMicros) => {
    const writesBefore = writer.writesCount;
    const requests = writer.next(count);
    const endsWithWait = load.waitsForReplica === true && writer.writesCount > writesBefore;
    connection.send(requests, count, dueMicros, endsWithWait);
  };
  const cpuBefore = process.cpuUsage();
  const startMicros = nowMicros();
  await (load.pace.kind === 'closed'
    ? runClosed(connections, send, load, load.pace.pipeline)
    : runOpen(connections, send, load, load.pace.perSecond));
  const seconds = (nowMicros() - startMicros) / 1e6;
  const { user, system } = process.cpuUsage(cpuBefore);
  for (const connection of connections) connection.close();
  return {
    commandsCount: latencies.count,
    writesCount: writer.writesCount,
    seconds,
    latencyCounts: latencies.counts,
    errorsCount,
    firstError,
    cpuMicros: user + system,
  };
}

async function runClosed(
  connections: readonly LoadConnection[],
  send: Send,
  { seconds, maxCommands = Number.POSITIVE_INFINITY }: Load,
  pipeline: number,
): Promise<void> {
  const endMicros = nowMicros() + seconds * 1e6;
  let left = maxCommands;
  const loop = async (connection: LoadConnection): Promise<void> => {
    for (let now = nowMicros(); now < endMicros && left > 0; now = nowMicros()) {
      const count = Math.min(pipeline, left);
      left -= count;
      send(connection, count, now);
      await connection.idle();
    }
  };
  await Promise.all(connections.map(loop));
}

async function runOpen(
  connections: readonly LoadConnection[],
  send: Send,
  { seconds }: Load,
  perSecond: number,
): Promise<void> {
  const startMicros = nowMicros();
  const dueAt = (index: number): number => startMicros + Math.round((index / perSecond) * 1e6);
  const count = Math.round(perSecond * seconds);
  let sent = 0;
  while (sent < count) {
    for (const now = nowMicros(); sent < count && dueAt(sent) <= now; sent += 1) {
      send(roundRobin(connections, sent), 1, dueAt(sent));
    }
    Atomics.wait(sleepCell, 0, 0, sleepMs);
    await new Promise(setImmediate);
  }
  await Promise.all(connections.map((connection) => connection.idle()));
}

function roundRobin<T>(items: readonly T[], index: number): T {
  const item = items[index % items.length];
  if (item === undefined)
    throw new Error('a load requires at least one endpoint and one connection');
  return item;
}

/**
 * A load of one kind for some seconds, from within this process. In a closed loop every connection
 * sends so many commands at once and waits for their replies. In an open loop commands are sent when
 * they are due, whatever has become of those before, and a latency begins when its command was due:
 * a moment in which nobody answers shows in all that should have been answered then.
 */
import { Histogram } from './histogram.ts';
import { type Endpoint, LoadConnection, nowMicros } from './load-connection.ts';
import { RequestWriter, type Traffic } from './request-writer.ts';

export type Pace =
  | { readonly kind: 'closed'; readonly pipeline: number }
  | { readonly kind: 'open'; readonly perSecond: number };

export interface Load {
  /** The connections spread over them. */
  readonly endpoints: readonly Endpoint[];
  readonly connectionsCount: number;
  readonly pace: Pace;
  readonly traffic: Traffic;
  readonly seconds: number;
  /** Ends a closed loop earlier. */
  readonly commandsMax?: number;
}

export interface LoadResult {
  readonly commandsCount: number;
  readonly writesCount: number;
  readonly seconds: number;
  /** Microseconds, as the counts of a `Histogram`. */
  readonly latencyCounts: Float64Array;
  readonly errorsCount: number;
  /** Empty if there was none. */
  readonly firstError: string;
  /** Of this process. */
  readonly cpuMicros: number;
}

/** Between two looks at what is due and what has come; timers of Node would add a millisecond. */
const napMs = 0.25;
const napCell = new Int32Array(new SharedArrayBuffer(4));

export async function runLoad(load: Load): Promise<LoadResult> {
  const latencies = new Histogram();
  let errorsCount = 0;
  let firstError = '';
  const writer = new RequestWriter(load.traffic, Math.random);
  const sink = {
    repliesCount: writer.repliesCount,
    replied: (latencyMicros: number) => latencies.record(latencyMicros),
    failed: ({ message }: Error) => {
      errorsCount += 1;
      firstError ||= message;
    },
  };
  const connections = await Promise.all(
    Array.from({ length: load.connectionsCount }, (_, index) =>
      LoadConnection.open(itemAt(load.endpoints, index), sink),
    ),
  );
  const cpuBefore = process.cpuUsage();
  const beganMicros = nowMicros();
  await (load.pace.kind === 'closed'
    ? runClosed(connections, writer, load, load.pace.pipeline)
    : runOpen(connections, writer, load, load.pace.perSecond));
  const seconds = (nowMicros() - beganMicros) / 1e6;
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
  writer: RequestWriter,
  { seconds, commandsMax = Number.POSITIVE_INFINITY }: Load,
  pipeline: number,
): Promise<void> {
  const endMicros = nowMicros() + seconds * 1e6;
  let left = commandsMax;
  const loop = async (connection: LoadConnection): Promise<void> => {
    for (let now = nowMicros(); now < endMicros && left > 0; now = nowMicros()) {
      const count = Math.min(pipeline, left);
      left -= count;
      connection.send(writer.next(count), count, now);
      await connection.idle();
    }
  };
  await Promise.all(connections.map(loop));
}

async function runOpen(
  connections: readonly LoadConnection[],
  writer: RequestWriter,
  { seconds }: Load,
  perSecond: number,
): Promise<void> {
  const beganMicros = nowMicros();
  const dueAt = (index: number): number => beganMicros + Math.round((index / perSecond) * 1e6);
  const count = Math.round(perSecond * seconds);
  let sent = 0;
  while (sent < count) {
    for (const now = nowMicros(); sent < count && dueAt(sent) <= now; sent += 1) {
      itemAt(connections, sent).send(writer.next(1), 1, dueAt(sent));
    }
    Atomics.wait(napCell, 0, 0, napMs);
    await new Promise(setImmediate);
  }
  await Promise.all(connections.map((connection) => connection.idle()));
}

/** In turn. */
function itemAt<T>(items: readonly T[], index: number): T {
  const item = items[index % items.length];
  if (item === undefined) throw new Error('a load needs endpoints and connections');
  return item;
}

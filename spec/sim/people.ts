/** Helpers shared by the simulated operators: process control and admin commands. */
import type { Referee } from './running.ts';

export interface Hands {
  kill(node: number): void;
  start(node: number): void;
  stop(node: number, next: () => void): void;
}

/** The reply to DYN.RING STATUS. */
export interface Status {
  readonly version: number;
  readonly transition: number;
  readonly members: readonly Readonly<Record<'id' | 'name' | 'state', string>>[];
}

/** A value that no client operation writes, so the checkers report it if it enters the ring. */
export const poison = Buffer.from('v99999999.');

/** Sends a DYN.RING subcommand. Does nothing if the node is down or has left. */
export function askRing(
  referee: Referee,
  node: number,
  words: readonly (string | number)[],
  heard: (reply: unknown) => void,
): void {
  ask(referee, node, ['DYN.RING', ...words], heard);
}

/** Sends a command as an operator. Does nothing if the node is down or has left. */
export function ask(
  { ring, complain }: Referee,
  node: number,
  [name, ...words]: readonly [string, ...(string | number)[]],
  heard: (reply: unknown) => void,
): void {
  const machine = ring.at(node);
  if (!ring.isPresent(node) || !machine.isUp) return;
  const text = [name, ...words].join(' ');
  ring.trace.add('people', `-> n${node + 1} ${text}`);
  machine.deliver(() => {
    ring.begin(node, ring.session(node), name, ...words).listen(
      (reply) => {
        ring.trace.add('people', `<- ${text}: ${reply}`);
        heard(reply);
      },
      (error: unknown) => complain('fault', `${text}: ${error}`),
    );
  });
}

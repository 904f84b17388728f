/** Helpers shared by the simulated operators: process control and admin commands. */
import type { CheckerContext } from './checker-context.ts';

export interface ProcessControl {
  kill(node: number): void;
  start(node: number): void;
  stop(node: number, next: () => void): void;
}

/** The reply to DYN.RING STATUS. */
export interface RingStatusReply {
  readonly version: number;
  readonly transition: number;
  readonly members: readonly Readonly<Record<'id' | 'name' | 'state', string>>[];
}

/** A value that no client operation writes, so the checkers report it if it enters the ring. */
export const poisonValue = Buffer.from('v99999999.');

/** Sends a DYN.RING subcommand. Does nothing if the node is down or has left. */
export function sendRingCommand(
  checks: CheckerContext,
  node: number,
  words: readonly (string | number)[],
  onReply: (reply: unknown) => void,
): void {
  sendAdminCommand(checks, node, ['DYN.RING', ...words], onReply);
}

/** Sends a command as an operator. Does nothing if the node is down or has left. */
export function sendAdminCommand(
  { ring, reportViolation }: CheckerContext,
  node: number,
  [name, ...words]: readonly [string, ...(string | number)[]],
  onReply: (reply: unknown) => void,
): void {
  const machine = ring.at(node);
  if (!ring.isPresent(node) || !machine.isUp) return;
  const text = [name, ...words].join(' ');
  ring.trace.add('people', `-> n${node + 1} ${text}`);
  machine.deliver(() => {
    ring.begin(node, ring.session(node), name, ...words).listen(
      (reply) => {
        ring.trace.add('people', `<- ${text}: ${reply}`);
        onReply(reply);
      },
      (error: unknown) => reportViolation('fault', `${text}: ${error}`),
    );
  });
}

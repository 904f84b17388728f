/** Mutants for blocked clients and their standing registrations. */

import type { Mutant } from './mutant-types.ts';

const command = 'lib/commands/collections/blocked-command.ts';
const waits = 'lib/replication/blocking/key-waits.ts';
const watch = 'lib/replication/blocking/key-watch.ts';
const queues = 'lib/replication/blocking/wait-queues.ts';

function mutant(name: string, why: string, file: string, find: string, replace: string): Mutant {
  return { name, why, only: 'workers', edits: [{ file, find, replace }] };
}

export const blockingMutants: readonly Mutant[] = [
  mutant(
    'BL1',
    'a client times out without confirming the keys that are presumed empty',
    command,
    'isOver || isConfirmationDue ?',
    'isConfirmationDue ?',
  ),
  {
    ...mutant(
      'BL2',
      'a pop passes over an unconfirmed key of higher priority',
      command,
      'returnsAllKeys || index <= last',
      'returnsAllKeys || due.includes(index)',
    ),
    only: 'unfenced-workers',
  },
  mutant(
    'BL3',
    'a client that leaves does not return its wakeup',
    watch,
    'this.#settleGrant(false);',
    'this.#settleGrant(true);',
  ),
  mutant(
    'BL4',
    'registrations stand although an element was assigned to no client',
    queues,
    'if (standing.length < count) {',
    'if (false) {',
  ),
  {
    ...mutant(
      'BL5',
      'a key is presumed empty after an attempt that preceded its registration',
      watch,
      '    this.#isRegistered = isRegistered;\n',
      '    this.#isRegistered = isRegistered;\n    if (isRegistered) this.emptyAttemptAt = this.#events.next() + 2;\n',
    ),
    only: 'unfenced-workers',
  },
  mutant(
    'BL6',
    'the end of a registration is not resent',
    'lib/replication/blocking/wait-service.ts',
    'step }, expiresAtMs)',
    'step }, 0)',
  ),
  mutant(
    'BL7',
    'a registration is not renewed after its coordinator has changed or restarted',
    waits,
    'else if (!this.#mayBeUnknown(subscription, nowMs)) continue;',
    'else continue;',
  ),
  mutant(
    'BL8',
    "a coordinator ignores how long other nodes' clients have waited",
    queues,
    'standing.sort((a, b) => a.sinceMs - b.sinceMs)',
    'standing',
  ),
  mutant(
    'BL9',
    'a client shares a read that started before its command',
    'lib/replication/blocking/read-coalescer.ts',
    'else if (read.hasStarted) {',
    'else if (false) {',
  ),
  mutant(
    'BL10',
    'a key is still presumed empty after it has become a string',
    queues,
    'if (kindOf(queue) !== kind)',
    'if (false)',
  ),
  mutant(
    'BL11',
    'a blocked client fails because of a type change that followed its command',
    watch,
    'this.unchangedUntilMs = changedAtMs;',
    'this.unchangedUntilMs = 0;',
  ),
  {
    ...mutant(
      'BL12',
      'an element is not reassigned when the node of its client fails',
      queues,
      'this.#assignSoon(queue, share);',
      '',
    ),
    spec: 'spec/replication/blocking/wait-queues.spec.ts',
  },
];

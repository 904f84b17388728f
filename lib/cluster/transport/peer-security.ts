/** The settings that decide which peer links are allowed. They can change at runtime. */

import type { Socket } from './sockets.ts';

export interface PeerSecurity {
  /** The shared peer secret. An empty one is valid only between nodes on the same machine. */
  readonly secret: string;
  /** A second valid secret, or empty if there is none. */
  readonly alternateSecret?: string;
  readonly requiresTls?: boolean;
}

/** Returns the secrets that may authenticate a link over this socket, preferred one first. */
export function validSecrets(
  { secret, alternateSecret }: PeerSecurity,
  { isLoopback }: Pick<Socket, 'isLoopback'>,
): readonly string[] {
  return [
    ...(secret !== '' || isLoopback ? [secret] : []),
    ...(alternateSecret ? [alternateSecret] : []),
  ];
}

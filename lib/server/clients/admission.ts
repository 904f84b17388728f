/**
 * Admission control for new connections. The error messages start with the same text as in Redis.
 */
import { isIP } from 'node:net';
import type { Settings } from '../../commands/settings/settings.ts';

export const tooManyClientsMessage = 'ERR max number of clients reached';

export const protectedModeMessage =
  'DENIED Redis is running in protected mode because protected mode is enabled and no ' +
  'password is set for the default user. In this mode connections are only accepted ' +
  'from the loopback interface. To connect from other computers do one of these: 1) ' +
  "set a password with requirepass; 2) send 'CONFIG SET protected-mode no' from the " +
  'computer that the server runs on, after making sure that untrusted clients cannot ' +
  "reach it; 3) put 'protected-mode no' into the configuration file, or " +
  "'--protected-mode no' on the command line, and restart.";

/**
 * Returns the error with which to reject a new connection, or undefined to accept it. `isTrusted`
 * is true if the connection is local or must authenticate.
 */
export function admissionError(
  settings: Settings,
  clientsCount: number,
  isTrusted: boolean,
): string | undefined {
  if (clientsCount >= settings.number('maxclients')) return tooManyClientsMessage;
  return isDeniedByProtectedMode(settings, isTrusted) ? protectedModeMessage : undefined;
}

/** True if protected mode rejects the connection. See `admissionError` for `isTrusted`. */
export function isDeniedByProtectedMode(settings: Settings, isTrusted: boolean): boolean {
  return settings.number('protected-mode') === 1 && !isTrusted;
}

/**
 * True if the address is ::1 or in 127.0.0.0/8, including the IPv4-mapped form. False for an
 * unknown address.
 */
export function isLoopback(address: string): boolean {
  const plain = address.startsWith('::ffff:') ? address.slice('::ffff:'.length) : address;
  return plain === '::1' || (isIP(plain) === 4 && plain.startsWith('127.'));
}

/** Evaluates the `enable-*` directives, whose values are `yes`, `no` and `local`. */
import type { CommandContext } from '../core/command.ts';

/** Matches loopback addresses and Unix sockets, which are listed with port 0. */
const localAddress = /^(127\.|::1:|\[::1\]:|\[?::ffff:127\.|\/.*:0$)/;

export function isProtectedActionAllowed(
  { deps, session }: Pick<CommandContext, 'deps' | 'session'>,
  directive: string,
): boolean {
  const value = deps.settings.text(directive);
  return value === 'yes' || (value === 'local' && localAddress.test(session.address));
}

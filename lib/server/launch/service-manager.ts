/**
 * Reports the service state to systemd (`Type=notify`). Node.js cannot send the required datagram
 * to a Unix socket, so this runs `systemd-notify`, which ships with systemd.
 */
import { spawn } from 'node:child_process';
import type { Log } from '../../base/runtime/interfaces.ts';

export function notifyServiceManager(state: 'READY=1' | 'STOPPING=1', log: Log): void {
  if (process.env['NOTIFY_SOCKET'] === undefined) return;
  const warn = (reason: string): void =>
    log.warning('failed to notify the service manager', { state, reason });
  const child = spawn('systemd-notify', [state], { stdio: 'ignore' });
  child.on('error', ({ message }) => warn(message));
  child.on('exit', (code) => {
    if (code !== 0) warn(`systemd-notify exited with code ${code}`);
  });
}

/**
 * Tells systemd (`Type=notify`) how the service stands. That takes a datagram to a Unix socket,
 * which Node cannot send; systemd's own program does, and is there wherever systemd is.
 */
import { spawn } from 'node:child_process';
import type { Log } from '../../base/runtime/ports.ts';

export function tellServiceManager(state: 'READY=1' | 'STOPPING=1', log: Log): void {
  if (process.env['NOTIFY_SOCKET'] === undefined) return;
  const complain = (reason: string): void =>
    log.warning('the service manager could not be told', { state, reason });
  const child = spawn('systemd-notify', [state], { stdio: 'ignore' });
  child.on('error', ({ message }) => complain(message));
  child.on('exit', (code) => {
    if (code !== 0) complain(`systemd-notify ended with ${code}`);
  });
}

/**
 * Writes to sockets with little overhead. For each write, Node's streams allocate a native request and
 * schedule a callback, even if the kernel takes all the bytes at once, as it usually does.
 */
import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';

interface SocketInternals {
  readonly encrypted?: boolean;
  /** `fd` is -1 on Windows. */
  readonly _handle?: { readonly fd?: number } | null;
}

/** Writes the parts with one system call. Those that do not fit are queued, as with `socket.write`. */
export function writeParts(socket: Socket, parts: readonly Buffer[]): void {
  const only = parts.length === 1 ? parts[0] : undefined;
  if (only !== undefined) {
    const written = tryWrite(socket, only);
    if (written < only.length) socket.write(only.subarray(written));
    return;
  }
  socket.cork();
  for (const part of parts) socket.write(part);
  socket.uncork();
}

/** Bypasses the stream if it holds no earlier bytes. Returns the number of bytes written. */
function tryWrite(socket: Socket & SocketInternals, bytes: Buffer): number {
  if (socket.encrypted || socket.connecting || !socket.writable || socket.writableLength > 0)
    return 0;
  const fd = socket._handle?.fd ?? -1;
  if (fd < 0 || bytes.length >= socket.writableHighWaterMark) return 0;
  try {
    return writeSync(fd, bytes, 0, bytes.length);
  } catch {
    // The stream waits for space, or reports that the connection is broken.
    return 0;
  }
}

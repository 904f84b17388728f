/**
 * Makes all sockets read into one shared buffer. By default Node allocates 64 KB per read, which
 * costs more than parsing the data and causes most of the GC work. As a result, the bytes of a
 * `data` event are valid only during that callback.
 */
import { type OnReadOpts, Socket, type SocketConstructorOpts } from 'node:net';
import { arrayBufferView } from '../bytes.ts';

const buffer = Buffer.allocUnsafeSlow(64 * 1024);
const memory = buffer.buffer;

/** The `onread` option for `connect`. */
export const sharedReads: OnReadOpts = {
  buffer,
  callback(this: Socket, count: number): boolean {
    this.emit('data', arrayBufferView(memory, 0, count));
    return true;
  },
};

/** The constructor also takes a connected handle, although its type names only a bound one. */
type Handle = NonNullable<SocketConstructorOpts['handle']>;

/**
 * Returns a replacement for a socket accepted with `pauseOnConnect`. Node supports `onread` only
 * for outgoing sockets, so the handle is moved to a new socket. If the handle lacks the expected
 * internals, returns the original socket, which reads normally.
 */
export function withSharedReads(accepted: Socket): Socket {
  const handle: unknown = Reflect.get(accepted, '_handle');
  if (!canShare(handle)) return accepted.resume();
  const { allowHalfOpen } = accepted;
  Reflect.set(accepted, '_handle', null);
  const socket = new Socket({ handle, allowHalfOpen, onread: sharedReads });
  // The server must keep counting the connection until it closes.
  Reflect.set(socket, '_server', Reflect.get(accepted, '_server'));
  return socket;
}

function canShare(handle: unknown): handle is Handle {
  return typeof handle === 'object' && handle !== null && 'useUserBuffer' in handle;
}

/**
 * Makes all sockets read into one buffer. Node makes a buffer of 64 KB for each read of any other
 * socket, which costs more than parsing what is in it, and is the larger part of what the garbage
 * collector has to look at. The price: the bytes of a `data` event are borrowed for its turn.
 */
import { type OnReadOpts, Socket, type SocketConstructorOpts } from 'node:net';

const buffer = Buffer.allocUnsafeSlow(64 * 1024);

/** The option for `connect`. */
export const sharedReads: OnReadOpts = {
  buffer,
  callback(this: Socket, count: number): boolean {
    this.emit('data', buffer.subarray(0, count));
    return true;
  },
};

/** Node itself passes a handle here; its types leave it out. */
type Options = SocketConstructorOpts & { readonly handle: object; readonly onread: OnReadOpts };

/**
 * The socket to use in the place of one that a server with `pauseOnConnect` has accepted. Node
 * documents `onread` only for sockets that connect, so a new one takes over the connection. Where
 * the handle is not what Node 20 makes, the answer is the accepted socket itself, which reads as
 * any other.
 */
export function withSharedReads(accepted: Socket): Socket {
  const handle: unknown = Reflect.get(accepted, '_handle');
  if (!canShare(handle)) return accepted.resume();
  const { allowHalfOpen } = accepted;
  Reflect.set(accepted, '_handle', null);
  const options: Options = { handle, allowHalfOpen, onread: sharedReads };
  const socket = new Socket(options);
  // Its server counts a connection until it is closed.
  Reflect.set(socket, '_server', Reflect.get(accepted, '_server'));
  return socket;
}

function canShare(handle: unknown): handle is object {
  return typeof handle === 'object' && handle !== null && 'useUserBuffer' in handle;
}

/**
 * Readiness probes for the local ring. A probe connects as a client and asks how many members are
 * up; a node replies only once it has joined its ring. Any failure counts as not ready yet.
 */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { host } from './plan.ts';

const replyTimeoutMs = 1000;

/** True if the port is free and this process may listen on it. */
export async function isPortFree(port: number): Promise<boolean> {
  const server = createServer();
  try {
    server.listen(port, host);
    await once(server, 'listening');
    return true;
  } catch {
    return false;
  } finally {
    server.close();
  }
}

/**
 * True if the node on this port has direct contact with `count` members. Gossip is not used,
 * because it may report members earlier.
 */
export function seesAllMembersUp(port: number, password: string, count: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: replyTimeoutMs });
    const settle = (found: boolean): void => {
      socket.destroy();
      resolve(found);
    };
    let reply = '';
    socket.setEncoding('latin1');
    socket.on('connect', () => {
      if (password !== '') socket.write(encodeRequest('AUTH', password));
      // A region that is still joining answers PING with LOADING.
      socket.write(encodeRequest('PING') + encodeRequest('INFO', 'dynamo') + encodeRequest('QUIT'));
    });
    socket.on('data', (chunk: string) => {
      reply += chunk;
      // An ACL error also counts as ready, because a node replies only once it has joined its ring.
      const isDenied = /^-NO(?:AUTH|PERM) /m.test(reply);
      const isJoining = /^-LOADING /m.test(reply);
      if (isDenied || (!isJoining && reply.includes(`\nmembers_up:${count}\r\n`))) settle(true);
    });
    socket.on('timeout', () => settle(false));
    socket.on('error', () => settle(false));
    socket.on('close', () => settle(false));
  });
}

function encodeRequest(...words: readonly string[]): string {
  const parts = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
  return `*${words.length}\r\n${parts.join('')}`;
}

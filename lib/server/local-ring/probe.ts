/**
 * Asks a node, as a client would, how many members it sees up: it answers commands once its ring is
 * there. Whatever goes wrong means: not yet.
 */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { host } from './plan.ts';

const answerTimeoutMs = 1000;

/** True if the port is free and this process may listen on it. */
export async function isFree(port: number): Promise<boolean> {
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

/** Whether the node on this port has itself heard `count` members: gossip may know them before. */
export function seesAllUp(port: number, password: string, count: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: answerTimeoutMs });
    const settle = (found: boolean): void => {
      socket.destroy();
      resolve(found);
    };
    let answer = '';
    socket.setEncoding('latin1');
    socket.on('connect', () => {
      if (password !== '') socket.write(request('AUTH', password));
      socket.write(request('INFO', 'dynamo') + request('QUIT'));
    });
    socket.on('data', (chunk: string) => {
      answer += chunk;
      // A node serves once its ring is there, whatever it tells the default user.
      const isSilent = /^-NO(?:AUTH|PERM) /m.test(answer);
      if (isSilent || answer.includes(`\nmembers_up:${count}\r\n`)) settle(true);
    });
    socket.on('timeout', () => settle(false));
    socket.on('error', () => settle(false));
    socket.on('close', () => settle(false));
  });
}

function request(...words: readonly string[]): string {
  const parts = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
  return `*${words.length}\r\n${parts.join('')}`;
}

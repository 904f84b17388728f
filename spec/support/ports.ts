/**
 * Allocates ports for servers that need them before startup: seed lists contain ports, and
 * redis-server cannot pick a free port itself. The ports are below the kernel's ephemeral range.
 * Otherwise a node that keeps redialling a dead peer would eventually connect to itself.
 *
 * Spec files run in parallel, so another process could take a free port before its server starts.
 * Binding the UDP port of the same number reserves it until this process exits. None of the servers
 * uses UDP.
 */
import { createSocket, type Socket } from 'node:dgram';
import { createServer } from 'node:net';

const host = '127.0.0.1';
const minPort = 11_000;
const maxPort = 21_000;
/** A node's peer port is its client port plus this offset. */
export const peerPortOffset = 10_000;

/**
 * Reserves `count` consecutive free ports whose peer ports are also free, and returns the first.
 */
export async function reservePorts(count: number): Promise<number> {
  for (;;) {
    const first = minPort + Math.floor(Math.random() * (maxPort - minPort - count));
    const ports = Array.from({ length: count }, (_, index) => first + index);
    const reservations = await Promise.all(ports.map(reservePort));
    const all = ports.flatMap((port) => [port, port + peerPortOffset]);
    const areFree = (await Promise.all(all.map(canListen))).every((isFree) => isFree);
    if (areFree && reservations.every((socket) => socket !== undefined)) return first;
    for (const socket of reservations) socket?.close();
  }
}

/** Returns the UDP socket that reserves `port`, or undefined if the port is already reserved. */
function reservePort(port: number): Promise<Socket | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4').unref();
    socket.on('error', () => resolve(undefined));
    socket.bind({ port, address: host, exclusive: true }, () => resolve(socket));
  });
}

function canListen(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.on('error', () => resolve(false));
    server.listen(port, host, () => server.close(() => resolve(true)));
  });
}

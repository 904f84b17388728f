/**
 * The container's health check: exits with 0 if the node is ready, otherwise with 1.
 *
 * It asks over the Unix socket that the server opens at $REDYNAMO_HEALTH_SOCKET, so it needs no
 * password or client certificate and does not depend on `port`, `bind` or `maxclients`.
 */
import { get } from 'node:http';

/** Below the timeout of HEALTHCHECK in conf/Dockerfile, so that Docker records the reason. */
const timeoutMs = 8000;

function exit(isReady: boolean, message: string): never {
  process.stdout.write(`${message.trimEnd()}\n`);
  process.exit(isReady ? 0 : 1);
}

const socketPath = process.env['REDYNAMO_HEALTH_SOCKET'];
if (!socketPath) exit(false, 'REDYNAMO_HEALTH_SOCKET is not set');

const fail = ({ message }: Error): never => exit(false, `cannot reach the server: ${message}`);
setTimeout(() => exit(false, `no response within ${timeoutMs} ms`), timeoutMs);
get({ socketPath, path: '/readyz', agent: false }, (response) => {
  response
    .setEncoding('utf8')
    .toArray()
    .then((chunks) => exit(response.statusCode === 200, chunks.join('')), fail);
}).on('error', fail);

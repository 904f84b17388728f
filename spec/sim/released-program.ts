/** Runs release 5394cea on a simulated machine, for tests of mixed-version rings. */
import { dirname, join } from 'node:path';
import { Deferred } from '../../lib/base/later.ts';
import type { Dispatch } from '../../lib/commands/core/dispatch.ts';
import type { Reply } from '../../lib/redis/resp/reply.ts';
import { decodeReply } from '../../lib/redis/resp/reply-codec.ts';
import { processPorts } from '../support/fake-ports.ts';
import { releasedProgram } from '../support/released-build.ts';
import type { Program } from './sim-machine.ts';

const frameBytesMax = 64 * 1024 * 1024;
const files = [
  'node',
  'config',
  'transport/peer-transport',
  'commands/session',
  'protocol/reply-codec',
] as const;

/** Returns undefined if the git history of this checkout does not include the release. */
export async function releasedNode(): Promise<Program | undefined> {
  const entry = releasedProgram();
  if (entry === undefined) return undefined;
  const modules = await Promise.all(
    files.map((file) => import(join(dirname(entry), `${file}.js`))),
  );
  const { createNode, Config, PeerTransport, Session, encodeReply } = Object.assign({}, ...modules);
  // Convert replies through the peer encoding, which both versions share.
  const translated = (reply: unknown): Reply => decodeReply(Buffer.from(encodeReply(reply)));
  return {
    async create(directives, { system, storage, sockets }) {
      const config = new Config();
      for (const [name, value] of Object.entries(directives)) config.give(name, value.split(' '));
      const transport = new PeerTransport(sockets, system, {
        clusterName: directives['cluster-name'],
        secret: directives['peer-secret'],
        binds: [directives['node-name']],
        port: Number(directives['peer-port']),
        frameBytesMax,
      });
      const node = await createNode(config, { system, storage, transport, ...processPorts() });
      const execute: Dispatch['execute'] = (session, args) => {
        const reply = node.dispatch.execute(session, args);
        if (typeof reply?.then !== 'function') return translated(reply);
        const answer = new Deferred<Reply>();
        reply.then(
          (value: unknown) => answer.resolve(translated(value)),
          (error: unknown) => answer.reject(error),
        );
        return answer;
      };
      const overlaps: Dispatch['overlaps'] = (...asked) => node.dispatch.overlaps(...asked);
      const prefetch: Dispatch['prefetch'] = (requests) => node.dispatch.prefetch(requests);
      const dispatch: Dispatch = {
        execute,
        overlaps,
        prefetch,
        find: () => undefined,
        heartbeat() {},
      };
      return { ...node, dispatch, stop: () => node.stop() };
    },
    session: (id, host, nowMs) => new Session(id, 'sim', host, nowMs),
  };
}

/** Runs the previous release on a simulated machine, for tests of mixed-version rings. */

import { Deferred } from '../../lib/base/maybe-promise.ts';
import type { Dispatch } from '../../lib/commands/core/dispatch.ts';
import type { Reply } from '../../lib/redis/resp/reply.ts';
import { decodeReply } from '../../lib/redis/resp/reply-codec.ts';
import { buildReleaseModule, latestRelease } from '../support/released-build.ts';
import type { NodeRelease } from './sim-machine.ts';

const maxFrameBytes = 64 * 1024 * 1024;
const files = [
  'lib/server/node/node.ts',
  'lib/server/config/config.ts',
  'lib/cluster/transport/peer-transport.ts',
  'lib/commands/session/session.ts',
  'lib/redis/resp/reply-codec.ts',
  'spec/support/fake-node.ts',
] as const;

/** Returns undefined if the git history of this checkout does not include the release. */
export async function loadReleasedNode(): Promise<NodeRelease | undefined> {
  const entry = buildReleaseModule(latestRelease, files);
  if (entry === undefined) return undefined;
  const release = await import(entry);
  const { createNode, Config, PeerTransport, Session, encodeReply, createProcessDeps } = release;
  // Convert replies through the peer encoding, which both versions share.
  const translate = (reply: unknown): Reply => decodeReply(Buffer.from(encodeReply(reply)));
  return {
    async create(directives, { system, storage, sockets }) {
      const config = new Config();
      for (const [name, value] of Object.entries(directives))
        config.applyDirective(name, value.split(' '));
      const transport = new PeerTransport(sockets, system, {
        clusterName: directives['cluster-name'],
        secret: directives['peer-secret'],
        binds: [directives['node-name']],
        port: Number(directives['peer-port']),
        maxFrameBytes,
      });
      const node = await createNode(config, { system, storage, transport, ...createProcessDeps() });
      const execute: Dispatch['execute'] = (session, args) => {
        const reply = node.dispatch.execute(session, args);
        if (typeof reply?.then !== 'function') return translate(reply);
        const result = new Deferred<Reply>();
        reply.then(
          (value: unknown) => result.resolve(translate(value)),
          (error: unknown) => result.reject(error),
        );
        return result;
      };
      const overlaps: Dispatch['overlaps'] = (...args) => node.dispatch.overlaps(...args);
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

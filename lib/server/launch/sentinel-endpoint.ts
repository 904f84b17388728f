/**
 * The Sentinel port: a second RESP server with its own clients, password and channels. Like the data
 * port, it outlives a node that restarts to join another ring.
 */

import type { System } from '../../base/runtime/interfaces.ts';
import { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { ConnectionsDeps } from '../../commands/core/deps.ts';
import { aclCatalogue } from '../../commands/dispatch/catalogue.ts';
import { createSentinelDispatcher } from '../../commands/dispatch/sentinel-dispatcher.ts';
import { SwitchingDispatch } from '../../commands/dispatch/switching-dispatch.ts';
import { createEventPublisher } from '../../commands/sentinel/sentinel-events.ts';
import { UserRegistry } from '../../commands/session/users.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import { ClientRegistry } from '../clients/client-registry.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { hasSentinelPort } from '../config/sentinel-directives.ts';
import type { Node } from '../node/node.ts';

/** Directives that do not carry over from the data port. */
const fixedSettings: ReadonlyMap<string, string> = new Map([
  ['user', ''],
  ['rename-command', ''],
  ['tls-auth-clients-user', 'off'],
  ['proto-max-bulk-len', '16384'],
  ['client-query-buffer-limit', '1048576'],
]);

export class SentinelEndpoint {
  readonly dispatch = new SwitchingDispatch();
  readonly registry = new ClientRegistry();
  readonly settings: Settings;
  readonly users: UserRegistry;
  readonly #connections: ConnectionsDeps;
  readonly #publish: ReturnType<typeof createEventPublisher>;

  /** Returns undefined if no Sentinel port is configured. */
  static create(
    config: Config,
    system: System,
    dataUsers: UserRegistry,
  ): SentinelEndpoint | undefined {
    if (hasSentinelPort(config)) return new SentinelEndpoint(config, system, dataUsers);
    for (const name of ['sentinel-replica-port', 'sentinel-replica-tls-port']) {
      if (config.number(name) > 0)
        throw new ConfigError(`${name} requires sentinel-port or sentinel-tls-port`);
    }
    return undefined;
  }

  private constructor(config: Config, system: System, dataUsers: UserRegistry) {
    const { registry } = this;
    this.settings = sentinelSettings(config, dataUsers);
    this.users = new UserRegistry(this.settings, system, aclCatalogue);
    this.#connections = {
      clients: registry,
      traffic: registry,
      users: this.users,
      pubsub: new PubSub(),
    };
    this.#publish = createEventPublisher(this.settings, this.#connections);
  }

  /** Enters the node in the election and answers from it. The data port must be listening. */
  async serve({ election, commandDeps }: Node): Promise<void> {
    const dispatch = createSentinelDispatcher(commandDeps, this.settings, this.#connections);
    await this.dispatch.switchTo(Promise.resolve({ dispatch }));
    let hadMembers = false;
    election?.onUpdate((view) => {
      this.#publish(view);
      // A node that is cut off or has left has no events to report, so its subscribers must move.
      const hasMembers = view.members.some(({ isAvailable }) => isAvailable);
      if (hadMembers && !hasMembers)
        for (const client of this.registry.all()) client.kill('after-replies');
      hadMembers = hasMembers;
    });
    await election?.start();
  }
}

function sentinelSettings(config: Config, dataUsers: UserRegistry): Settings {
  const sourceOf = (name: string): string =>
    name === 'requirepass' ? 'sentinel-requirepass' : name;
  return {
    text: (name) => fixedSettings.get(name) ?? config.text(sourceOf(name)),
    number: (name) => {
      // Sentinels commonly have no password even if the data does.
      if (name === 'protected-mode' && !dataUsers.default.rights.nopass) return 0;
      return Number(fixedSettings.get(name) ?? config.number(name));
    },
    onChange: (name, listener) => config.onChange(sourceOf(name), listener),
    // The Sentinel port has no CONFIG command.
    all: () => [],
    set: () => {},
    rewrite: () => [],
  };
}

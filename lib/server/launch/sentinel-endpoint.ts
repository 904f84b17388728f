/**
 * The Sentinel port: a second RESP server with its own clients, password and channels. Like the data
 * port, it outlives a node that restarts to join another ring.
 */

import type { Log, System } from '../../base/runtime/interfaces.ts';
import { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { ConnectionsDeps } from '../../commands/core/deps.ts';
import { aclCatalogue } from '../../commands/dispatch/catalogue.ts';
import { createSentinelDispatcher } from '../../commands/dispatch/sentinel-dispatcher.ts';
import { SwitchingDispatch } from '../../commands/dispatch/switching-dispatch.ts';
import { createEventPublisher } from '../../commands/sentinel/sentinel-events.ts';
import { defaultUserName, User, UserRegistry } from '../../commands/session/users.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import { ClientRegistry } from '../clients/client-registry.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { hasSentinelPort } from '../config/sentinel-directives.ts';
import type { Node } from '../node/node.ts';

interface SentinelListener {
  setAccepting(isAccepting: boolean): Promise<void>;
}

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
  readonly #log: Log;
  #isUseful = true;
  #listenError = '';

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
    this.users = new SentinelUsers(this.settings, system, dataUsers);
    this.#log = system.log;
    this.#connections = {
      clients: registry,
      traffic: registry,
      users: this.users,
      pubsub: new PubSub(),
    };
    this.#publish = createEventPublisher(this.settings, this.#connections);
  }

  /** Enters the node in the election and answers from it. The data port must be listening. */
  async serve({ election, commandDeps }: Node, server: SentinelListener): Promise<void> {
    const dispatch = createSentinelDispatcher(commandDeps, this.settings, this.#connections);
    await this.dispatch.switchTo(Promise.resolve({ dispatch }));
    election?.onUpdate((view) => {
      this.#publish(view);
      this.#setUseful(
        server,
        view.members.some(({ isAvailable }) => isAvailable),
      );
    });
    await election?.start();
  }

  /**
   * A node that is cut off or has left can name no master. Many clients believe the first Sentinel that
   * accepts their connection, so such a node refuses them, and makes its subscribers move too.
   */
  #setUseful(server: SentinelListener, isUseful: boolean): void {
    if (isUseful === this.#isUseful) return;
    this.#isUseful = isUseful;
    if (!isUseful) for (const client of this.registry.all()) client.kill('after-replies');
    server.setAccepting(isUseful).catch(({ message }: Error) => {
      // The next update tries again.
      this.#isUseful = false;
      if (message !== this.#listenError)
        this.#log.warning('could not reopen the Sentinel port', { error: message });
      this.#listenError = message;
    });
  }
}

/**
 * Also admits the data port's named users, because many clients send the same credentials to both
 * ports. The Sentinel commands treat them all alike, whatever their rules.
 */
class SentinelUsers extends UserRegistry {
  readonly #dataUsers: UserRegistry;

  constructor(settings: Settings, system: System, dataUsers: UserRegistry) {
    super(settings, system, aclCatalogue);
    this.#dataUsers = dataUsers;
  }

  override authenticate(name: string, password: Buffer): User | undefined {
    if (name === defaultUserName) return super.authenticate(name, password);
    const known = this.#dataUsers.authenticate(name, password);
    // A user without a password must not get around `sentinel-requirepass`.
    if (known === undefined || (known.isPasswordless && !this.default.isPasswordless))
      return undefined;
    return new User(name, this.default.rights, this.catalogue);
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

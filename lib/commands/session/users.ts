/**
 * The ACL users of this node. They come from its configuration and, with `acl-ring-wide`, from
 * `server/ring-users/`.
 *
 * A `User` is updated in place, so permission changes apply to its existing connections. Names are
 * latin1 strings with one character per byte.
 */

import { RedisError } from '../../base/errors.ts';
import { decodeLossless, encodeLossless } from '../../base/lossless-utf8.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Hashes, Log, System } from '../../base/runtime/interfaces.ts';
import { type ParsedAclFile, parseAclFile } from '../../redis/acl/acl-file.ts';
import type { AclCatalogue } from '../../redis/acl/catalogue.ts';
import { DenialLog } from '../../redis/acl/denial-log.ts';
import { describePermissions } from '../../redis/acl/description.ts';
import { newBypasses } from '../../redis/acl/dyn-equivalents.ts';
import {
  type AclRuleContext,
  applyAclRules,
  defaultPermissions,
  hasFullAccess,
  joinSelectors,
  type UserPermissions,
} from '../../redis/acl/permissions.ts';
import type { Selector } from '../../redis/acl/selector.ts';
import type { Settings } from '../settings/settings.ts';

/** The identity and authentication state of a session. */
interface AuthState {
  readonly id: number;
  readonly address: string;
  readonly localAddress: string;
  readonly createdAtMs: number;
  authenticated: boolean;
  user: User | undefined;
}

export class User {
  readonly name: string;
  /**
   * The permissions that requests are checked against, or undefined if the user is unrestricted.
   */
  restrictions: UserPermissions | undefined;
  #rights: UserPermissions;
  #description: string | undefined;
  #permissions: string | undefined;
  readonly #catalogue: AclCatalogue;

  constructor(name: string, rights: UserPermissions, catalogue: AclCatalogue) {
    this.name = name;
    this.#catalogue = catalogue;
    this.#rights = rights;
    this.rights = rights;
  }

  get rights(): UserPermissions {
    return this.#rights;
  }

  set rights(rights: UserPermissions) {
    this.#rights = rights;
    this.#description = undefined;
    this.#permissions = undefined;
    this.restrictions = hasFullAccess(rights, this.#catalogue) ? undefined : rights;
  }

  /** The user's rules in ACL LIST format. */
  get description(): string {
    this.#description ??= describePermissions(this.#rights, this.#catalogue);
    return this.#description;
  }

  /** The user's name and rules, without passwords. Sent to peers that run the user's scripts. */
  get permissions(): string {
    if (this.#permissions !== undefined) return this.#permissions;
    // Rules for commands that only newer Redis versions have cannot affect a script.
    const portable = (selector: Selector): Selector => ({ ...selector, newerRules: new Map() });
    const [own, ...others] = this.#rights.selectors;
    const selectors = [portable(own), ...others.map(portable)] as const;
    const portableRights = { ...this.#rights, passwords: [], nopass: false, selectors };
    this.#permissions = `${this.name} ${describePermissions(portableRights, this.#catalogue)}`;
    return this.#permissions;
  }

  /** True if the user is enabled and needs no password. */
  get isPasswordless(): boolean {
    return this.#rights.isEnabled && this.#rights.nopass;
  }
}

/** Throws an error for an invalid ACL rule. */
export type RuleErrorHandler = (rule: string, reason: string) => never;

/** Access to the file named by the `aclfile` directive. */
export interface AclFile {
  /** Used in error messages. */
  readonly path: string;
  /** Throws a descriptive Error if the file cannot be read. */
  read(): Buffer;
  /** Replaces the file atomically. */
  write(bytes: Buffer): void;
}

export const defaultUserName = 'default';
const allowAllRules = ['+@all', '~*', '&*', 'on'];

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');

/** Formats the user as the arguments of a `user` directive. */
function formatUserLine({ name, description }: User): string {
  return decodeLossless(latin1(`${name} ${description}`));
}

export class UserRegistry {
  /** The user of connections that have not authenticated explicitly. */
  readonly default: User;
  readonly catalogue: AclCatalogue;
  readonly log = new DenialLog();
  /** Undefined if users are defined in the configuration instead of an ACL file. */
  readonly file: AclFile | undefined;
  readonly #byName = new Map<string, User>();
  readonly #settings: Settings;
  readonly #hashes: Hashes;
  readonly #serverLog: Log;
  /** Caches the last result of `remoteUser`. */
  #lastRemoteUser: { readonly permissions: string; readonly user: User } | undefined;
  /** Called when the default user is set to be enabled without a password. */
  onDefaultPasswordless: () => void = noop;

  /** Throws a RedisError if the ACL file or a `user` directive is invalid. */
  constructor(
    settings: Settings,
    { hashes, log }: Pick<System, 'hashes' | 'log'>,
    catalogue: AclCatalogue,
    file?: AclFile,
  ) {
    this.#settings = settings;
    this.#hashes = hashes;
    this.#serverLog = log;
    this.catalogue = catalogue;
    this.file = file;
    this.default = this.set(defaultUserName, this.#initialDefaultRights());
    if (file !== undefined) this.load(file);
    for (const line of settings.text('user').split('\n')) if (line !== '') this.#add(line);
    settings.onChange('requirepass', () => {
      const { rights } = this.default;
      this.set(defaultUserName, this.#applyOrThrow(rights, ['resetpass', ...this.passwordRules()]));
    });
  }

  get ruleContext(): AclRuleContext {
    return {
      catalogue: this.catalogue,
      sha256: (text) => this.#hashes.sha256(latin1(text)).toString('hex'),
      allChannels: this.#settings.text('acl-pubsub-default') === 'allchannels',
    };
  }

  /** Returns the default user's permissions when only `requirepass` is configured. */
  #initialDefaultRights(): UserPermissions {
    return this.#applyOrThrow(defaultPermissions(this.ruleContext), [
      ...allowAllRules,
      ...this.passwordRules(),
    ]);
  }

  /** The rules that `requirepass` stands for. */
  passwordRules(): readonly string[] {
    const password = encodeLossless(this.#settings.text('requirepass')).toString('latin1');
    return [password === '' ? 'nopass' : `>${password}`];
  }

  #applyOrThrow(rights: UserPermissions, rules: readonly string[]): UserPermissions {
    return applyAclRules(rights, rules, this.ruleContext, (rule, reason) => {
      throw new RedisError(`ERR ${latin1(rule)}: ${reason}`);
    });
  }

  #add(line: string): void {
    const [name = '', ...words] = encodeLossless(line).toString('latin1').split(' ');
    const { rules } = joinSelectors(words);
    this.set(name, this.#applyOrThrow(defaultPermissions(this.ruleContext), rules), rules);
  }

  /** The `user` directives for all users, omitting the default user if it is unmodified. */
  get lines(): readonly string[] {
    const plain = new User(defaultUserName, this.#initialDefaultRights(), this.catalogue);
    return this.all
      .filter((user) => user !== this.default || user.description !== plain.description)
      .map(formatUserLine);
  }

  /** The `user` directive for the default user, even if it is unmodified. */
  get defaultLine(): string {
    return formatUserLine(this.default);
  }

  /**
   * Replaces all users with those in the ACL file and returns the removed users. Throws a
   * RedisError if the file is invalid.
   */
  load(file: AclFile): readonly User[] {
    const users = this.read(file);
    const removed = this.all.filter((user) => !users.has(user.name));
    for (const { name } of removed) this.remove(name);
    for (const [name, { permissions, rules }] of users) this.set(name, permissions, rules);
    return removed;
  }

  /** Returns the users that `load` would define, which always include the default user. */
  read(file: AclFile): ParsedAclFile['users'] {
    const path = encodeLossless(file.path).toString('latin1');
    const { users, errors } = parseAclFile(file.read().toString('latin1'), path, this.ruleContext);
    if (errors.length > 0) {
      throw new RedisError(
        `ERR ${latin1(errors.join(' '))} WARNING: ACL errors detected, no change to the ` +
          'previously active ACL rules was performed',
      );
    }
    // As in Redis, requirepass is ignored when an ACL file is used.
    const rules = [...allowAllRules, 'nopass'];
    const permissions = this.#applyOrThrow(defaultPermissions(this.ruleContext), rules);
    return new Map([[defaultUserName, { permissions, rules }], ...users]);
  }

  save(file: AclFile): void {
    const lines = this.all.map(({ name, description }) => `user ${name} ${description}\n`);
    file.write(latin1(lines.join('')));
  }

  /** All users, sorted by name. */
  get all(): readonly User[] {
    return [...this.#byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: string): User | undefined {
    return this.#byName.get(name);
  }

  /**
   * Computes the permissions that the user would have after `rules`. A new user starts with none.
   */
  previewRules(name: string, rules: readonly string[], onError: RuleErrorHandler): UserPermissions {
    const terms = this.ruleContext;
    return applyAclRules(
      this.find(name)?.rights ?? defaultPermissions(terms),
      rules,
      terms,
      onError,
    );
  }

  /** `rules` are the ones that produced `rights`, as the operator wrote them. */
  set(name: string, rights: UserPermissions, rules: readonly string[] = []): User {
    this.#warnOfBypasses(name, rights, rules);
    const user = this.find(name) ?? new User(name, rights, this.catalogue);
    user.rights = rights;
    this.#byName.set(name, user);
    if (user === this.default && user.isPasswordless) this.onDefaultPasswordless();
    return user;
  }

  #warnOfBypasses(name: string, rights: UserPermissions, rules: readonly string[]): void {
    const bypasses = newBypasses(this.find(name)?.rights, rights, rules);
    if (bypasses.length === 0) return;
    const allowed = [...new Set(bypasses.map((bypass) => bypass.allowed))];
    this.#serverLog.warning('ACL rules deny a command but allow its DYN.* equivalent', {
      user: latin1(name).toString(),
      denied: [...new Set(bypasses.map((bypass) => bypass.denied))],
      allowed,
      hint: `to deny both, add ${allowed.map((command) => `-${command}`).join(' ')}`,
    });
  }

  remove(name: string): User | undefined {
    const user = this.find(name);
    this.#byName.delete(name);
    return user;
  }

  /** Returns undefined if the user does not exist or is disabled, or the password is wrong. */
  authenticate(name: string, password: Buffer): User | undefined {
    const user = this.find(name);
    const digest = Buffer.from(this.#hashes.sha256(password).toString('hex'));
    if (user?.rights.isEnabled !== true) return undefined;
    const { nopass, passwords } = user.rights;
    const matches = passwords.filter((hash) => this.#hashes.equal(Buffer.from(hash), digest));
    return nopass || matches.length > 0 ? user : undefined;
  }

  /** Reconstructs a peer's user from its serialized `permissions`, to run its forwarded scripts. */
  remoteUser(permissions: string): User {
    if (this.#lastRemoteUser?.permissions === permissions) return this.#lastRemoteUser.user;
    const [name = '', ...words] = permissions.split(' ');
    const rights = this.#applyOrThrow(
      defaultPermissions(this.ruleContext),
      joinSelectors(words).rules,
    );
    this.#lastRemoteUser = { permissions, user: new User(name, rights, this.catalogue) };
    return this.#lastRemoteUser.user;
  }

  /** Assigns the default user to a new or reset connection. */
  resetSession(session: AuthState): void {
    session.user = this.default;
    session.authenticated = this.default.isPasswordless;
  }

  /**
   * Logs a new connection in as the first enabled user that its verified TLS certificate names.
   * Without a match the connection remains the default user, and ACL LOG records the attempt.
   */
  authenticateByCertificate(session: AuthState, identities: readonly string[]): void {
    const names = identities.map((identity) => Buffer.from(identity).toString('latin1'));
    const user = names.map((name) => this.find(name)).find((found) => found?.rights.isEnabled);
    if (user !== undefined) {
      session.user = user;
      session.authenticated = true;
    } else if (names[0] !== undefined) {
      const client = `id=${session.id} addr=${session.address} laddr=${session.localAddress}`;
      this.log.record(
        { reason: 'tls-cert', context: 'toplevel', object: '', user: names[0], client },
        session.createdAtMs,
        this.#settings.number('acllog-max-len'),
      );
    }
  }
}

/**
 * The users of this node. Each node of a ring has its own, as it has its own `requirepass`.
 *
 * A `User` stays the same object while its rights change, so what its connections may do changes
 * with them. Names are text of one character for each byte (latin1).
 */
import { bytesOf, textOf } from '../../base/byte-text.ts';
import { RedisError } from '../../base/errors.ts';
import { nothing } from '../../base/later.ts';
import type { Hashes, Log, System } from '../../base/runtime/ports.ts';
import type { Catalogue } from '../../redis/acl/catalogue.ts';
import { DenialLog } from '../../redis/acl/denial-log.ts';
import { describe } from '../../redis/acl/description.ts';
import { newBypasses } from '../../redis/acl/dyn-equivalents.ts';
import {
  applyRules,
  isUnlimited,
  joinSelectors,
  newRights,
  type Rights,
  type RuleTerms,
} from '../../redis/acl/rights.ts';
import type { Selector } from '../../redis/acl/selector.ts';
import { readUsers } from '../../redis/acl/user-lines.ts';
import type { Settings } from '../settings/settings.ts';

/** The identity and authentication state of a session. */
interface Login {
  readonly id: number;
  readonly address: string;
  readonly localAddress: string;
  readonly createdAtMs: number;
  authenticated: boolean;
  user: User | undefined;
}

export class User {
  readonly name: string;
  /** What its requests are checked against; undefined: it may do everything. */
  limits: Rights | undefined;
  #rights: Rights;
  #description: string | undefined;
  #permissions: string | undefined;
  readonly #catalogue: Catalogue;

  constructor(name: string, rights: Rights, catalogue: Catalogue) {
    this.name = name;
    this.#catalogue = catalogue;
    this.#rights = rights;
    this.rights = rights;
  }

  get rights(): Rights {
    return this.#rights;
  }

  set rights(rights: Rights) {
    this.#rights = rights;
    this.#description = undefined;
    this.#permissions = undefined;
    this.limits = isUnlimited(rights, this.#catalogue) ? undefined : rights;
  }

  /** Its rights as rules, as ACL LIST shows them. */
  get description(): string {
    this.#description ??= describe(this.#rights, this.#catalogue);
    return this.#description;
  }

  /** Its name and rights without its passwords, for another node that runs its scripts. */
  get permissions(): string {
    if (this.#permissions !== undefined) return this.#permissions;
    // Older members reject the names of newer commands.
    const portable = (selector: Selector): Selector => ({ ...selector, newerRules: new Map() });
    const [own, ...others] = this.#rights.selectors;
    const selectors = [portable(own), ...others.map(portable)] as const;
    const known = { ...this.#rights, passwords: [], nopass: false, selectors };
    this.#permissions = `${this.name} ${describe(known, this.#catalogue)}`;
    return this.#permissions;
  }

  /** Clients are this user without a word. */
  get isOpen(): boolean {
    return this.#rights.isOn && this.#rights.nopass;
  }
}

/** A rule that is refused, with the reason. */
export type OnRuleError = (refused: string, reason: string) => never;

/** The `aclfile`. */
export interface UsersFile {
  /** For messages. */
  readonly path: string;
  /** Fails with an Error that says why. */
  read(): Buffer;
  /** The file is the old one or the new one. */
  write(bytes: Buffer): void;
}

export const defaultName = 'default';
const everything = ['+@all', '~*', '&*', 'on'];

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');

/** What a `user` line says of it. */
function lineOf({ name, description }: User): string {
  return textOf(latin1(`${name} ${description}`));
}

export class Users {
  /** That of connections which have not said who they are. */
  readonly default: User;
  readonly catalogue: Catalogue;
  readonly log = new DenialLog();
  /** Undefined: users are kept by the configuration. */
  readonly file: UsersFile | undefined;
  readonly #byName = new Map<string, User>();
  readonly #settings: Settings;
  readonly #hashes: Hashes;
  readonly #serverLog: Log;
  /** The last one, for the next script. */
  #visitor: { readonly permissions: string; readonly user: User } | undefined;
  /** The default user needs no password any more. */
  onOpen: () => void = nothing;

  /** Throws a RedisError if the file or the lines of the configuration are wrong. */
  constructor(
    settings: Settings,
    { hashes, log }: Pick<System, 'hashes' | 'log'>,
    catalogue: Catalogue,
    file?: UsersFile,
  ) {
    this.#settings = settings;
    this.#hashes = hashes;
    this.#serverLog = log;
    this.catalogue = catalogue;
    this.file = file;
    this.default = this.set(defaultName, this.#plainDefault());
    if (file !== undefined) this.load(file);
    for (const line of settings.text('user').split('\n')) if (line !== '') this.#add(line);
    settings.onChange('requirepass', () => {
      const { rights } = this.default;
      this.set(defaultName, this.#ruled(rights, ['resetpass', ...this.#passwordRules()]));
    });
  }

  get #terms(): RuleTerms {
    return {
      catalogue: this.catalogue,
      sha256: (text) => this.#hashes.sha256(latin1(text)).toString('hex'),
      allChannels: this.#settings.text('acl-pubsub-default') === 'allchannels',
    };
  }

  /** As it is where nothing but requirepass is said of it. */
  #plainDefault(): Rights {
    return this.#ruled(newRights(this.#terms), [...everything, ...this.#passwordRules()]);
  }

  #passwordRules(): readonly string[] {
    const password = bytesOf(this.#settings.text('requirepass')).toString('latin1');
    return [password === '' ? 'nopass' : `>${password}`];
  }

  #ruled(rights: Rights, rules: readonly string[]): Rights {
    return applyRules(rights, rules, this.#terms, (refused, reason) => {
      throw new RedisError(`ERR ${latin1(refused)}: ${reason}`);
    });
  }

  #add(line: string): void {
    const [name = '', ...words] = bytesOf(line).toString('latin1').split(' ');
    const { rules } = joinSelectors(words);
    this.set(name, this.#ruled(newRights(this.#terms), rules), rules);
  }

  /** What was not there from the start, as `user` lines of a configuration. */
  get lines(): readonly string[] {
    const plain = new User(defaultName, this.#plainDefault(), this.catalogue);
    return this.all
      .filter((user) => user !== this.default || user.description !== plain.description)
      .map(lineOf);
  }

  /** That of the default user, also if it is as from the start. */
  get defaultLine(): string {
    return lineOf(this.default);
  }

  /** Takes over what the file says, or throws a RedisError; answers the users that are gone. */
  load(file: UsersFile): readonly User[] {
    const path = bytesOf(file.path).toString('latin1');
    const { users, faults } = readUsers(file.read().toString('latin1'), path, this.#terms);
    if (faults.length > 0) {
      throw new RedisError(
        `ERR ${latin1(faults.join(' '))} WARNING: ACL errors detected, no change to the ` +
          'previously active ACL rules was performed',
      );
    }
    const gone = this.all.filter((user) => user !== this.default && !users.has(user.name));
    for (const { name } of gone) this.remove(name);
    // As in Redis, requirepass means nothing beside a file.
    if (!users.has(defaultName)) {
      const rights = this.#ruled(newRights(this.#terms), [...everything, 'nopass']);
      this.set(defaultName, rights);
    }
    for (const [name, { rights, rules }] of users) this.set(name, rights, rules);
    return gone;
  }

  save(file: UsersFile): void {
    const lines = this.all.map(({ name, description }) => `user ${name} ${description}\n`);
    file.write(latin1(lines.join('')));
  }

  /** In the order of their names. */
  get all(): readonly User[] {
    return [...this.#byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: string): User | undefined {
    return this.#byName.get(name);
  }

  /** The rights that the user has after these rules; a new one begins without any. */
  ruled(name: string, rules: readonly string[], onError: OnRuleError): Rights {
    const terms = this.#terms;
    return applyRules(this.find(name)?.rights ?? newRights(terms), rules, terms, onError);
  }

  /** `rules` are the ones that produced `rights`, as the operator wrote them. */
  set(name: string, rights: Rights, rules: readonly string[] = []): User {
    this.#warnOfBypasses(name, rights, rules);
    const user = this.find(name) ?? new User(name, rights, this.catalogue);
    user.rights = rights;
    this.#byName.set(name, user);
    if (user === this.default && user.isOpen) this.onOpen();
    return user;
  }

  #warnOfBypasses(name: string, rights: Rights, rules: readonly string[]): void {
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

  /** Undefined: there is no such user, it is off, or the password is wrong. */
  authenticate(name: string, password: Buffer): User | undefined {
    const user = this.find(name);
    const given = Buffer.from(this.#hashes.sha256(password).toString('hex'));
    if (user?.rights.isOn !== true) return undefined;
    const { nopass, passwords } = user.rights;
    const right = passwords.filter((hash) => this.#hashes.equal(Buffer.from(hash), given));
    return nopass || right.length > 0 ? user : undefined;
  }

  /** The user of another node, whose scripts run here, by its `permissions`. */
  visitor(permissions: string): User {
    if (this.#visitor?.permissions === permissions) return this.#visitor.user;
    const [name = '', ...words] = permissions.split(' ');
    const rights = this.#ruled(newRights(this.#terms), joinSelectors(words).rules);
    this.#visitor = { permissions, user: new User(name, rights, this.catalogue) };
    return this.#visitor.user;
  }

  /** A connection that is new, or begins anew. */
  welcome(session: Login): void {
    session.user = this.default;
    session.authenticated = this.default.isOpen;
  }

  /**
   * Logs a new connection in as the first enabled user that its verified TLS certificate names.
   * Without a match the connection remains the default user, and ACL LOG records the attempt.
   */
  authenticateByCertificate(session: Login, identities: readonly string[]): void {
    const names = identities.map((identity) => Buffer.from(identity).toString('latin1'));
    const user = names.map((name) => this.find(name)).find((found) => found?.rights.isOn);
    if (user !== undefined) {
      session.user = user;
      session.authenticated = true;
    } else if (names[0] !== undefined) {
      const client = `id=${session.id} addr=${session.address} laddr=${session.localAddress}`;
      this.log.note(
        { reason: 'tls-cert', context: 'toplevel', object: '', user: names[0], client },
        session.createdAtMs,
        this.#settings.number('acllog-max-len'),
      );
    }
  }
}

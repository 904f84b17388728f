/** Commands that set or read the expiry times of hash fields, and HGETDEL. */

import { ownedCopy } from '../../base/bytes.ts';
import { isExpired } from '../../model/causal/visibility.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { collectionWriter, pointReader, toBulkOrNull } from '../collections/elements.ts';
import {
  type Command,
  type CommandContext,
  expiryTimeOf,
  type Handler,
  wallMsOf,
} from '../core/command.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { notifyKeyChanged } from '../keyspace/key-effects.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { hashEvent, keyEvents } from '../notifications/notifier.ts';
import { argument, type ExpiryForm, expiryForms, isKeyword } from '../protocol/arguments.ts';
import {
  type FieldCondition,
  parseAccessOptions,
  parseExpireOptions,
  parseFieldExpiry,
  parseFieldNames,
} from './field-arguments.ts';

const results = { missing: -2, persistent: -1, skipped: 0, changed: 1, deleted: 2 } as const;

/** Changes fields, and collects the keyspace events of one command. */
class FieldEditor {
  readonly hash: HashView;
  readonly #call: CommandContext;
  readonly #events = new Set<string>();

  constructor(call: CommandContext, hash: HashView) {
    this.hash = hash;
    this.#call = call;
  }

  set(name: string, value: string, expireAtMs: number, isNewExpiry: boolean): void {
    this.hash.set(name, value, expireAtMs);
    this.#events.add('hset');
    if (isNewExpiry) this.#events.add('hexpire');
  }

  delete(name: string): void {
    this.hash.elements.delete(name);
    this.#events.add('hdel');
  }

  /** The field must exist. `expireAtMs` is 0 to remove its expiry time. */
  expire(name: string, expireAtMs: number): number {
    const { hash } = this;
    if (isExpired(expireAtMs, expiryTimeOf(this.#call))) {
      this.delete(name);
      return results.deleted;
    }
    if (expireAtMs === 0 && hash.expiryOf(name) === 0) return results.persistent;
    hash.setExpiry(name, expireAtMs);
    this.#events.add(expireAtMs === 0 ? 'hpersist' : 'hexpire');
    return results.changed;
  }

  publish(key: Buffer): void {
    const call = this.#call;
    if (this.#events.size === 0 || !call.notifier.isActive) return;
    const { elements } = this.hash;
    notifyKeyChanged(call, call.session.db, ownedCopy(key), [
      ...(elements.consumeCreated() ? [keyEvents.new] : []),
      ...[...this.#events].map(hashEvent),
      ...(elements.exists ? [] : [keyEvents.del]),
    ]);
  }
}

type EditHandler = (editor: FieldEditor, call: CommandContext, args: readonly Buffer[]) => Reply;

function fieldWriter(edit: EditHandler): Handler {
  return collectionWriter('hash', (elements, call, args) => {
    const editor = new FieldEditor(call, new HashView(call, elements));
    const reply = edit(editor, call, args);
    editor.publish(argument(args, 1));
    return reply;
  });
}

function holds(condition: FieldCondition | undefined, currentMs: number, nextMs: number): boolean {
  switch (condition) {
    case 'nx':
      return currentMs === 0;
    case 'xx':
      return currentMs !== 0;
    case 'gt':
      return currentMs !== 0 && nextMs > currentMs;
    case 'lt':
      return currentMs === 0 || nextMs < currentMs;
    default:
      return true;
  }
}

function expireFields(command: string, form: ExpiryForm): EditHandler {
  return (editor, call, args) => {
    const expireAtMs = parseFieldExpiry(argument(args, 2), form, wallMsOf(call), command);
    const { names, condition } = parseExpireOptions(args);
    return names.map((name) => {
      const currentMs = editor.hash.expiryOf(name);
      if (currentMs === undefined) return results.missing;
      return holds(condition, currentMs, expireAtMs)
        ? editor.expire(name, expireAtMs)
        : results.skipped;
    });
  };
}

const hpersist: EditHandler = (editor, _, args) =>
  parseFieldNames(args).map((name) =>
    editor.hash.has(name) ? editor.expire(name, 0) : results.missing,
  );

const hgetdel: EditHandler = (editor, _, args) =>
  parseFieldNames(args).map((name) => {
    const value = editor.hash.get(name);
    if (value !== undefined) editor.delete(name);
    return toBulkOrNull(value);
  });

const hgetex: EditHandler = (editor, call, args) => {
  const { words, expiry } = parseAccessOptions(args, wallMsOf(call), 'hgetex');
  return words.map((name) => {
    const value = editor.hash.get(name);
    if (value !== undefined && expiry !== 'keep') editor.expire(name, expiry);
    return toBulkOrNull(value);
  });
};

const hsetex: EditHandler = (editor, call, args) => {
  const { words, expiry, condition } = parseAccessOptions(args, wallMsOf(call), 'hsetex');
  const { hash } = editor;
  const names = words.filter((_, at) => at % 2 === 0);
  if (condition && names.some((name) => hash.has(name) !== (condition === 'fxx'))) return 0;
  const isPast = expiry !== 'keep' && isExpired(expiry, expiryTimeOf(call));
  for (const [at, name] of names.entries()) {
    const value = words[2 * at + 1] as string;
    if (expiry === 'keep') editor.set(name, value, hash.expiryOf(name) ?? 0, false);
    else editor.set(name, value, expiry, expiry !== 0 && !isPast);
  }
  if (isPast) for (const name of names) editor.delete(name);
  return 1;
};

function reportExpiry({ unitMs, relative }: ExpiryForm): Pick<Command, 'looksUp' | 'handler'> {
  return pointReader('hash', (elements, call, args) => {
    const hash = new HashView(call, elements);
    const fromMs = relative ? wallMsOf(call) : 0;
    return parseFieldNames(args).map((name) => {
      const atMs = hash.expiryOf(name);
      if (atMs === undefined) return results.missing;
      return atMs === 0 ? results.persistent : Math.max(0, Math.ceil((atMs - fromMs) / unitMs));
    });
  });
}

const onHash = {
  group: 'hash',
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;
const write = { ...onHash, flags: ['write', 'fast'] } as const;
const fields = 'FIELDS numfields field [field ...]';
const times = 'EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds';

const setters = [
  ['hexpire', expiryForms.ex, 'seconds', 'a time to live in seconds'],
  ['hpexpire', expiryForms.px, 'milliseconds', 'a time to live in milliseconds'],
  ['hexpireat', expiryForms.exat, 'unix-time-seconds', 'an expiry time in Unix seconds'],
  ['hpexpireat', expiryForms.pxat, 'unix-time-milliseconds', 'an expiry time in Unix milliseconds'],
] as const;

const getters = [
  ['httl', expiryForms.ex, 'time to live of hash fields in seconds'],
  ['hpttl', expiryForms.px, 'time to live of hash fields in milliseconds'],
  ['hexpiretime', expiryForms.exat, 'expiry time of hash fields in Unix seconds'],
  ['hpexpiretime', expiryForms.pxat, 'expiry time of hash fields in Unix milliseconds'],
] as const;

/** True if HSETEX has an option that depends on the existing fields. A value may look like one. */
function readsFields(args: readonly Buffer[]): boolean {
  return args.some((word) => ['fnx', 'fxx', 'keepttl'].some((name) => isKeyword(word, name)));
}

const hsetexHandler = fieldWriter(hsetex);

export const fieldExpiryCommands: readonly Command[] = [
  ...setters.map(([name, form, time, what]) => ({
    ...write,
    name,
    arity: -6,
    since: '7.4.0',
    summary: `Give hash fields ${what}`,
    syntax: `key ${time} [NX | XX | GT | LT] ${fields}`,
    handler: fieldWriter(expireFields(name, form)),
  })),
  ...getters.map(
    ([name, form, what]): Command => ({
      ...onHash,
      name,
      arity: -5,
      flags: ['readonly', 'fast'],
      since: '7.4.0',
      summary: `Get the ${what}`,
      syntax: `key ${fields}`,
      ...reportExpiry(form),
    }),
  ),
  {
    ...write,
    name: 'hpersist',
    arity: -5,
    since: '7.4.0',
    summary: 'Remove the expiry time of hash fields',
    syntax: `key ${fields}`,
    handler: fieldWriter(hpersist),
  },
  {
    ...write,
    name: 'hgetdel',
    arity: -5,
    since: '8.0.0',
    summary: 'Get the values of hash fields and delete them',
    syntax: `key ${fields}`,
    handler: fieldWriter(hgetdel),
  },
  {
    ...write,
    name: 'hgetex',
    arity: -5,
    since: '8.0.0',
    summary: 'Get the values of hash fields and optionally change their expiry time',
    syntax: `key [${times} | PERSIST] ${fields}`,
    handler: fieldWriter(hgetex),
  },
  {
    ...onHash,
    name: 'hsetex',
    arity: -6,
    flags: ['write', 'denyoom', 'fast'],
    sloppy: (args) => (readsFields(args) ? undefined : 'adds'),
    since: '8.0.0',
    summary: 'Set hash fields and optionally their expiry time',
    syntax: `key [FNX | FXX] [${times} | KEEPTTL] FIELDS numfields field value [field value ...]`,
    handler: (call, args) => {
      parseAccessOptions(args, wallMsOf(call), 'hsetex');
      return hsetexHandler(call, args);
    },
  },
];

/** REPLICAOF and DYN.REPLICAOF, which start and end a live import. */

import { RedisError } from '../../base/errors.ts';
import { decodeLossless } from '../../base/lossless-utf8.ts';
import { ok, SimpleString } from '../../redis/resp/reply.ts';
import type { Command, Handler } from '../core/command.ts';
import type { EndMode } from '../core/deps.ts';
import { KeySelection, selectionSyntax } from '../load/key-selection.ts';
import { argument, isKeyword, OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';
import { defaultOptions, type ImportOptions } from './import-state.ts';

const alreadyConnected = new SimpleString('OK Already connected to specified master');

const replicaOf: Handler = ({ deps: { imports } }, args) => {
  if (isKeyword(args[1], 'no') && isKeyword(args[2], 'one')) {
    const mode = readEndMode(args);
    return imports?.end(mode).then(() => ok) ?? ok;
  }
  const port = parseIntegerInRange(argument(args, 2), 1, 65_535, 'ERR Invalid master port');
  const host = argument(args, 1)
    .toString('latin1', 0, 300)
    .replace(/^\[(.*)\]$/, '$1')
    .toLowerCase();
  if (!/^[\w.:%-]{1,255}$/.test(host)) throw new RedisError('ERR Invalid master host');
  const request = { host, port, ...readOptions(args) };
  if (imports === undefined) throw new RedisError('ERR this node cannot connect to other servers');
  return imports.follow(request).then((outcome) => (outcome === 'started' ? ok : alreadyConnected));
};

function readEndMode(args: readonly Buffer[]): EndMode {
  const reader = new OptionReader(args, 3);
  let mode: EndMode = 'safe';
  if (reader.take('force')) mode = 'force';
  else if (reader.take('sourcestopped')) mode = 'source-stopped';
  if (!reader.done) reader.reject();
  return mode;
}

function readOptions(args: readonly Buffer[]): ImportOptions {
  const reader = new OptionReader(args, 3);
  const options = { ...defaultOptions };
  const selection = new KeySelection();
  while (!reader.done) {
    if (reader.take('flush')) options.mayFlush = true;
    else if (reader.take('tls')) options.usesTls = true;
    else if (reader.take('auth')) options.password = decodeLossless(reader.value());
    else if (reader.take('auth2')) {
      options.user = decodeLossless(reader.value());
      options.password = decodeLossless(reader.value());
    } else if (!selection.takeOption(reader) || selection.hasSlots) reader.reject();
  }
  const { words } = selection;
  return words.length === 0 ? options : { ...options, selection: JSON.stringify(words) };
}

const common: Omit<Command, 'name' | 'since'> = {
  group: 'server',
  arity: 3,
  flags: ['admin', 'noscript', 'stale', 'no_async_loading'],
  summary: 'Make the ring follow a Redis server, or stop following it',
  syntax: 'host port',
  handler: replicaOf,
};

export const replicaOfCommands: readonly Command[] = [
  { ...common, name: 'replicaof', since: '5.0.0' },
  { ...common, name: 'slaveof', since: '1.0.0' },
  {
    ...common,
    group: 'dynamo',
    name: 'dyn.replicaof',
    since: '0.3.0',
    arity: -3,
    summary: 'Make the ring follow a Redis server, or stop following it, with options',
    syntax: `host port [FLUSH] [TLS] [AUTH password | AUTH2 username password] ${selectionSyntax} [SOURCESTOPPED | FORCE]`,
  },
];

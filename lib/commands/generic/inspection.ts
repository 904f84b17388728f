/**
 * OBJECT and MEMORY USAGE, which imitate Redis as closely as possible for the tools that use them.
 * This server has no encodings, so it reports the one that Redis would choose for the current value.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { timestampToMs } from '../../model/causal/hybrid-clock.ts';
import { recordBytes } from '../../model/causal/record-codec.ts';
import { visibleSibling } from '../../model/causal/visibility.ts';
import { parseInt64 } from '../../model/strings/integers.ts';
import { type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { anyElementsOf, atomicOnKeys } from '../collections/elements.ts';
import { redisEncodingOf } from '../collections/encodings.ts';
import { type Command, type CommandContext, type Handler, wallMsOf } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { isCollection, peekKey } from '../keyspace/access.ts';
import { secondArgumentKey } from '../metadata/command-metadata.ts';
import {
  argument,
  OptionReader,
  parseClampedInteger,
  retainArguments,
} from '../protocol/arguments.ts';
import { memoryReportCommands } from './memory-report.ts';

/** Up to this length Redis calls the encoding `embstr`. */
const maxEmbeddedBytes = 44;
/** Redis shares the objects of integers below this, and reports `sharedReferences` for them. */
const sharedIntegers = 10_000n;
const sharedReferences = 2 ** 31 - 1;
/** Bytes that a storage key adds to the key name: slot, hash, database and length. */
const storedKeyOverheadBytes = 8;

const policyNote =
  'Please note that when switching between policies at runtime LRU and LFU data will take some ' +
  'time to adjust.';
const noFrequency = `ERR An LFU maxmemory policy is not selected, access frequency not tracked. ${policyNote}`;
const noIdleTime = `ERR An LFU maxmemory policy is selected, idle time not tracked. ${policyNote}`;

/**
 * Creates an OBJECT handler that dispatches on the key's type and returns null for a missing key.
 * Only `forCollection` may need a transaction.
 */
function objectHandler(forString: (bytes: Buffer) => Reply, forCollection: Handler): Handler {
  return (call, args) => {
    const owned = retainArguments(args);
    return andThen(peekKey(call, argument(owned, 2)), (current) => {
      if (current === undefined) return null;
      return isCollection(current) ? forCollection(call, owned) : forString(current.bytes);
    });
  };
}

const secondKey = (args: readonly Buffer[]): readonly Buffer[] => args.slice(2, 3);

function onElements(
  inspect: (elements: KeyElements, call: CommandContext, args: readonly Buffer[]) => Reply,
) {
  return atomicOnKeys(secondKey, (call, args) => {
    const elements = anyElementsOf(call, argument(args, 2));
    return elements === undefined ? null : inspect(elements, call, args);
  });
}

const elementsEncoding = onElements((elements, { deps }) =>
  redisEncodingOf(elements, deps.settings),
);

function encoding(bytes: Buffer): Reply {
  if (parseInt64(bytes) !== undefined) return 'int';
  return bytes.length <= maxEmbeddedBytes ? 'embstr' : 'raw';
}

function references(bytes: Buffer): Reply {
  const value = parseInt64(bytes);
  const shared = value !== undefined && value >= 0n && value < sharedIntegers;
  return shared ? sharedReferences : 1;
}

/** OBJECT FREQ or IDLETIME. They run on the key's coordinator, because only owners know its use. */
function usageHandler(wantsFrequency: boolean): Handler {
  const read: Handler = (call, args) => {
    const { deps, session } = call;
    const key = ownedCopy(argument(args, 2));
    return andThen(call.coordinator.readRecord(session.db, key), (record) => {
      const current = record && visibleSibling(record, wallMsOf(call));
      if (current === undefined) return null;
      if (deps.settings.text('maxmemory-policy').endsWith('-lfu') !== wantsFrequency)
        throw new RedisError(wantsFrequency ? noFrequency : noIdleTime);
      const usage = deps.memory.usageOf(session.db, key, timestampToMs(current.order));
      return wantsFrequency ? usage.frequency : Math.floor(usage.idleMs / 1000);
    });
  };
  const onCoordinator = atomicOnKeys(secondKey, read, read);
  return (call, args) => {
    if (!call.deps.memory.isActive) return read(call, args);
    call.deps.memory.flushAccesses();
    return onCoordinator(call, args);
  };
}

/** Number of elements that MEMORY USAGE samples by default, as in Redis. */
const defaultSamples = 5;
/**
 * Bytes that an element's record takes in addition to its name and value: dots, timestamps and a
 * checksum.
 */
const elementOverheadBytes = 40;

function parseSamples(args: readonly Buffer[]): number {
  const options = new OptionReader(args, 3);
  let samples = defaultSamples;
  while (!options.done) {
    if (!options.take('samples')) options.reject();
    samples = parseClampedInteger(options.value());
    if (samples < 0) options.reject();
  }
  return samples === 0 ? Number.POSITIVE_INFINITY : samples;
}

/** The size of the stored record, including siblings that a reader does not see. */
const usage: Handler = (call, args) => {
  parseSamples(args);
  const owned = retainArguments(args);
  const key = argument(owned, 2);
  return andThen(call.coordinator.readRecord(call.session.db, key), (record) => {
    const current = record && visibleSibling(record, wallMsOf(call));
    if (record === undefined || current === undefined) return null;
    const keyBytes = storedKeyOverheadBytes + key.length + recordBytes(record);
    if (!isCollection(current)) return keyBytes;
    return andThen(elementsUsage(call, owned), (bytes) => keyBytes + Number(bytes));
  });
};

/** Estimates the total size of a collection's elements from a sample. */
const elementsUsage = onElements((elements, _, args) => {
  const maxSamples = parseSamples(args);
  const keyBytes = storedKeyOverheadBytes + argument(args, 2).length;
  let samples = 0;
  let bytes = 0;
  for (const { name, value } of elements) {
    samples += 1;
    bytes += keyBytes + elementOverheadBytes + name.length + value.length;
    if (samples >= maxSamples) break;
  }
  return Math.round((bytes * elements.size) / samples);
});

/**
 * These commands read the key and its elements in separate steps, so they must not run concurrently
 * with other commands in a pipeline.
 */
const onKey = { flags: ['readonly'], keys: secondArgumentKey, group: 'generic' } as const;

export const inspectionCommands: readonly Command[] = [
  {
    name: 'object',
    arity: -2,
    flags: [],
    group: 'generic',
    since: '2.2.3',
    summary: 'A container for object introspection commands',
    syntax: '',
    subcommands: [
      {
        ...onKey,
        name: 'encoding',
        arity: 3,
        since: '2.2.3',
        summary: 'Inspect the internal encoding of a Redis object',
        syntax: 'key',
        handler: objectHandler(encoding, elementsEncoding),
      },
      {
        ...onKey,
        name: 'freq',
        arity: 3,
        since: '4.0.0',
        summary: 'Get the logarithmic access frequency counter of a Redis object',
        syntax: 'key',
        handler: usageHandler(true),
      },
      {
        ...onKey,
        name: 'idletime',
        arity: 3,
        since: '2.2.3',
        summary: 'Get the time since a Redis object was last accessed',
        syntax: 'key',
        handler: usageHandler(false),
      },
      {
        ...onKey,
        name: 'refcount',
        arity: 3,
        since: '2.2.3',
        summary: 'Get the number of references to the value of the key',
        syntax: 'key',
        handler: objectHandler(references, () => 1),
      },
      helpSubcommand('generic', '6.2.0'),
    ],
  },
  {
    name: 'memory',
    arity: -2,
    flags: [],
    group: 'server',
    since: '4.0.0',
    summary: 'A container for memory diagnostics commands',
    syntax: '',
    subcommands: [
      {
        ...onKey,
        name: 'usage',
        arity: -3,
        group: 'server',
        since: '4.0.0',
        summary: 'Estimate the memory usage of a key',
        syntax: 'key [SAMPLES count]',
        handler: usage,
      },
      ...memoryReportCommands,
      {
        name: 'purge',
        arity: 2,
        flags: [],
        group: 'server',
        since: '4.0.0',
        summary: 'Do nothing: memory is released automatically',
        syntax: '',
        handler: () => new SimpleString('OK'),
      },
      helpSubcommand('server', '4.0.0'),
    ],
  },
];

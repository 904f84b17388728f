/**
 * OBJECT and MEMORY USAGE, which imitate Redis as closely as possible for the tools that use them.
 * This server has no encodings or access times, so it reports the encoding that Redis would choose
 * for the current value and an idle time of 0.
 */
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/later.ts';
import { recordBytes } from '../../model/causal/record-codec.ts';
import { visibleSibling } from '../../model/causal/visible.ts';
import { parseInt64 } from '../../model/strings/integers.ts';
import { type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { anyElementsOf, together } from '../collections/elements.ts';
import { type Call, type Command, type Handler, wallMsOf } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { glance, isCollection } from '../keyspace/access.ts';
import { secondArgument } from '../metadata/command-metadata.ts';
import { argument, clampedInteger, Options, ownAll } from '../protocol/arguments.ts';
import { encodingOf } from './encodings.ts';

/** Up to this length Redis calls the encoding `embstr`. */
const embeddedBytesMax = 44;
/** Redis shares the objects of integers below this, and reports `sharedReferences` for them. */
const sharedIntegers = 10_000n;
const sharedReferences = 2 ** 31 - 1;
/** Bytes that a storage key adds to the key name: slot, hash, database and length. */
const storedKeyOverheadBytes = 8;

const noFrequency =
  'ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that ' +
  'when switching between policies at runtime LRU and LFU data will take some time to adjust.';
/** The error for OBJECT FREQ when an LFU policy is configured. */
const neverCounted =
  'ERR access frequency is not tracked, because no key is ever evicted; use MONITOR to ' +
  'see which keys are accessed';

/**
 * Creates an OBJECT handler that dispatches on the key's type and returns null for a missing key.
 * Only `forCollection` may need a transaction.
 */
function factOf(ofString: (bytes: Buffer) => Reply, ofElements: Handler): Handler {
  return (call, args) => {
    const owned = ownAll(args);
    return andThen(glance(call, argument(owned, 2)), (shown) => {
      if (shown === undefined) return null;
      return isCollection(shown) ? ofElements(call, owned) : ofString(shown.bytes);
    });
  };
}

const secondKey = (args: readonly Buffer[]): readonly Buffer[] => args.slice(2, 3);

function onElements(fact: (elements: KeyElements, call: Call, args: readonly Buffer[]) => Reply) {
  return together(secondKey, (call, args) => {
    const elements = anyElementsOf(call, argument(args, 2));
    return elements === undefined ? null : fact(elements, call, args);
  });
}

const elementsEncoding = onElements((elements, { ports }) => encodingOf(elements, ports.settings));

function encoding(bytes: Buffer): Reply {
  if (parseInt64(bytes) !== undefined) return 'int';
  return bytes.length <= embeddedBytesMax ? 'embstr' : 'raw';
}

function references(bytes: Buffer): Reply {
  const value = parseInt64(bytes);
  const shared = value !== undefined && value >= 0n && value < sharedIntegers;
  return shared ? sharedReferences : 1;
}

const frequency: Handler = (call, args) =>
  andThen(glance(call, argument(args, 2)), (shown) => {
    if (shown === undefined) return null;
    const policy = call.ports.settings.text('maxmemory-policy');
    throw new RedisError(policy.endsWith('-lfu') ? neverCounted : noFrequency);
  });

/** Number of elements that MEMORY USAGE samples by default, as in Redis. */
const samplesDefault = 5;
/**
 * Bytes that an element's record takes in addition to its name and value: dots, timestamps and a
 * checksum.
 */
const elementOverheadBytes = 40;

function samplesOf(args: readonly Buffer[]): number {
  const options = new Options(args, 3);
  let samples = samplesDefault;
  while (!options.done) {
    if (!options.take('samples')) options.refuse();
    samples = clampedInteger(options.value());
    if (samples < 0) options.refuse();
  }
  return samples === 0 ? Number.POSITIVE_INFINITY : samples;
}

/** The size of the stored record, including siblings that a reader does not see. */
const usage: Handler = (call, args) => {
  samplesOf(args);
  const owned = ownAll(args);
  const key = argument(owned, 2);
  return andThen(call.coordinator.readRecord(call.session.db, key), (record) => {
    const shown = record && visibleSibling(record, wallMsOf(call));
    if (record === undefined || shown === undefined) return null;
    const keyBytes = storedKeyOverheadBytes + key.length + recordBytes(record);
    if (!isCollection(shown)) return keyBytes;
    return andThen(elementsUsage(call, owned), (bytes) => keyBytes + Number(bytes));
  });
};

/** Estimates the total size of a collection's elements from a sample. */
const elementsUsage = onElements((elements, _, args) => {
  const most = samplesOf(args);
  const keyBytes = storedKeyOverheadBytes + argument(args, 2).length;
  let samples = 0;
  let bytes = 0;
  for (const { name, value } of elements) {
    samples += 1;
    bytes += keyBytes + elementOverheadBytes + name.length + value.length;
    if (samples >= most) break;
  }
  return Math.round((bytes * elements.size) / samples);
});

/**
 * These commands read the key and its elements in separate steps, so they must not run concurrently
 * with other commands in a pipeline.
 */
const onKey = { flags: ['readonly'], keys: secondArgument, group: 'generic' } as const;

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
        handler: factOf(encoding, elementsEncoding),
      },
      {
        ...onKey,
        name: 'freq',
        arity: 3,
        since: '4.0.0',
        summary: 'Get the logarithmic access frequency counter of a Redis object',
        syntax: 'key',
        handler: frequency,
      },
      {
        ...onKey,
        name: 'idletime',
        arity: 3,
        since: '2.2.3',
        summary: 'Get the time since a Redis object was last accessed',
        syntax: 'key',
        handler: factOf(
          () => 0,
          () => 0,
        ),
      },
      {
        ...onKey,
        name: 'refcount',
        arity: 3,
        since: '2.2.3',
        summary: 'Get the number of references to the value of the key',
        syntax: 'key',
        handler: factOf(references, () => 1),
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

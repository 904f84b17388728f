/**
 * Requests whose replies intentionally differ from redis-server 7.0, with the reasons. Each request
 * is a line of `scenarios.ts`. The test fails if a listed reply no longer differs.
 */
const encodingOfValue =
  'the encoding is derived from the current value, not from how it was written';
const argumentsFirst = 'arguments are validated before the key is read, which may need a quorum';
const helpFromTable = 'the help text is generated from the command table';
const ownLimits = 'the error states the limits of this server, which differ from those of Redis';
const everyNodeWrites = 'there are no read-only replicas';

export const knownDifferences: ReadonlyMap<string, string> = new Map([
  ['GETEX missing EX 0', argumentsFirst],
  ['BITCOUNT missing 0', argumentsFirst],
  ['BITCOUNT missing 0 x', argumentsFirst],
  ['BITCOUNT missing 0 1 foo', argumentsFirst],
  ['BITPOS missing 1 x', argumentsFirst],
  ['SCAN -1', 'a cursor is an unsigned number; Redis lets strtoul wrap it around'],
  ['OBJECT ENCODING changed', encodingOfValue],
  ['OBJECT HELP', helpFromTable],
  ['CONFIG GET appendonly', 'the commit log is always on; appendfsync controls durability'],
  ['CONFIG GET APPENDONLY', 'directive names are returned in canonical case'],
  ['CONFIG GET replica-read-only', everyNodeWrites],
  ['CONFIG GET slave-read-only', everyNodeWrites],
  ['CONFIG SET timeout x', 'all invalid values get the same error, which states the valid range'],
  ['CONFIG SET proto-max-bulk-len 1', ownLimits],
  ['CONFIG SET maxclients 0', ownLimits],
  ['a: ?CLIENT INFO', 'CLIENT SETINFO of Redis 7.2 is known, so its two fields are shown'],
  ['FOO "a\\r\\nb" "\\x00\\xff"', 'Redis truncates error messages at a NUL byte'],
  ['FOO "\\xff"', 'error messages are encoded as UTF-8'],
  ['COMMAND INFO set getex', 'the notes of key specifications are omitted'],
]);

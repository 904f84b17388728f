/** DYN.POLICY, which overrides `quorum-strict`, `sloppy-increments` and `sloppy-reads` for one connection. */

import { RedisError } from '../../base/errors.ts';
import { MapReply } from '../../redis/resp/reply.ts';
import type { Handler } from '../core/command.ts';
import { OptionReader } from '../protocol/arguments.ts';

export const dynPolicy: Handler = ({ coordinator, session }, args) => {
  const options = new OptionReader(args, 1);
  let { strict, sloppyIncrements, sloppyReads } = session;
  while (!options.done) {
    if (options.take('quorum-strict')) strict = parseOverride(options);
    else if (options.take('sloppy-increments')) sloppyIncrements = parseOverride(options);
    else if (options.take('sloppy-reads')) sloppyReads = parseOverride(options);
    else options.reject();
  }
  session.strict = strict;
  session.sloppyIncrements = sloppyIncrements;
  session.sloppyReads = sloppyReads;
  const defaults = coordinator.quorum(session.db);
  return new MapReply([
    ['quorum-strict', (strict ?? defaults.strict) ? 'yes' : 'no'],
    ['sloppy-increments', (sloppyIncrements ?? defaults.sloppyIncrements) ? 'yes' : 'no'],
    ['sloppy-reads', (sloppyReads ?? defaults.sloppyReads) ? 'yes' : 'no'],
  ]);
};

function parseOverride(options: OptionReader): boolean | undefined {
  if (options.take('yes')) return true;
  if (options.take('no')) return false;
  if (options.take('default')) return undefined;
  throw new RedisError('ERR the value must be YES, NO or DEFAULT');
}

/** DYN.REGION: reports on the links to other regions, waits for them, and removes a region. */

import { RedisError } from '../../base/errors.ts';
import { MapReply, ok } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import type { RegionDeps } from '../core/deps.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument, parseIntegerInRange } from '../protocol/arguments.ts';

const maxTimeoutMs = 2 ** 31 - 1;

function regionsOf({ deps }: CommandContext): RegionDeps {
  const { regions } = deps.cluster;
  if (regions === undefined) throw new RedisError("ERR this node has no 'region' directive");
  return regions;
}

const status: Handler = (call) => {
  const report = regionsOf(call).report();
  return new MapReply([
    ['name', report.name],
    ['state', report.state],
    ['detail', report.detail],
    ['reaping-blocker', report.reapingBlocker],
    ['reaping-blocked-ms', report.reapingBlockedMs],
    [
      'others',
      report.others.map(
        (region) =>
          new MapReply([
            ['name', region.name],
            ['state', region.state],
            ['detail', region.detail],
            ['lag-ms', region.lagMs],
            ['delivery-lag-ms', region.deliveryLagMs],
            ['backlog-bytes', region.backlogBytes],
            ['gaps', region.gaps],
            ['repair-slots', region.repairSlots],
            ['round-trip-ms', region.roundTripMs],
            ['clock-offset-ms', region.clockOffsetMs],
          ]),
      ),
    ],
  ]);
};

const wait: Handler = async (call, args) => {
  const message = 'ERR timeout is not an integer or out of range';
  const timeoutMs = parseIntegerInRange(argument(args, 2), 0, maxTimeoutMs, message);
  const behind = await regionsOf(call).wait(timeoutMs, () => !call.session.mayBlock);
  if (behind.length === 0) return ok;
  throw new RedisError(
    `TRYAGAIN these regions may still lack earlier writes: ${behind.join(', ')}`,
  );
};

const remove: Handler = async (call, args) => {
  await regionsOf(call).remove(argument(args, 2).toString());
  return ok;
};

const common = { group: 'dynamo', since: '0.4.0' } as const;

export const regionCommand: Command = {
  ...common,
  name: 'dyn.region',
  arity: -2,
  flags: [],
  summary: 'A container for commands on linked regions',
  syntax: '',
  subcommands: [
    {
      ...common,
      name: 'status',
      arity: 2,
      flags: ['loading', 'stale'],
      summary: 'Show the state and lag of each region, and what blocks reaping',
      syntax: '',
      handler: status,
    },
    {
      ...common,
      name: 'wait',
      arity: 3,
      flags: ['noscript', 'loading', 'stale', 'no_multi'],
      summary: 'Wait until every region holds all writes that have been acknowledged',
      syntax: 'timeout',
      handler: wait,
    },
    {
      ...common,
      name: 'remove',
      arity: 3,
      flags: ['admin', 'noscript', 'stale', 'no_multi'],
      summary: 'Remove another region permanently',
      syntax: 'name',
      handler: remove,
    },
    helpSubcommand('dynamo', '0.4.0'),
  ],
};

/**
 * Formats the slot map as Redis 7 does for CLUSTER SLOTS, SHARDS, NODES and INFO. Every member
 * appears as the master of the slots whose preference list it heads. SLOTS and SHARDS also list it
 * as a replica of the other slots it owns. Replies are cached per map, because clients reload the
 * map after every error.
 */

import { rangesByMaster, type SlotMapMember } from '../../model/ring/slot-map.ts';
import type { SlotRange } from '../../model/ring/slot-set.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { MapReply, PreparedReply, type Reply, Verbatim } from '../../redis/resp/reply.ts';
import type { ClientSlotMap, ClientSlotMapMember } from './client-slot-map.ts';

type Field = readonly [name: string, value: Reply];
type View = (map: ClientSlotMap) => PreparedReply;

function cachedView(build: (map: ClientSlotMap) => Reply): View {
  const cache = new WeakMap<ClientSlotMap, PreparedReply>();
  return (map) => {
    let view = cache.get(map);
    if (view === undefined) {
      view = new PreparedReply(build(map));
      cache.set(map, view);
    }
    return view;
  };
}

/**
 * Unlike in Redis Cluster, every master is also a replica of other masters. redis-py gives a node the
 * role in which it first appears, so it would miss some masters. The reply therefore starts with one
 * slot per master, listed without replicas.
 */
export const clusterSlotsReply: View = cachedView(formatSlots);

/** CLUSTER SLOTS for clients that require each node to have a single role. */
export const clusterSlotsWithoutReplicasReply: View = cachedView((map) =>
  formatSlots({
    ...map,
    runs: map.runs.map((run) => ({ ...run, owners: run.owners.slice(0, 1) })),
  }),
);

function formatSlots({ runs, members, endpointType }: ClientSlotMap): Reply {
  const nodes = members.map(({ id, endpoint, host, hostname, port }): Reply => {
    const alternatives: Field[] = [];
    if (endpointType !== 'ip') alternatives.push(['ip', host]);
    if (endpointType !== 'hostname' && hostname !== '') alternatives.push(['hostname', hostname]);
    return [endpoint, port, id, new MapReply(alternatives)];
  });
  const row = ({ start, end }: SlotRange, owners: readonly number[]): Reply => [
    start,
    end,
    ...owners.map((owner) => nodes[owner] ?? null),
  ];
  const introductions = new Map<number, Reply>();
  const rows: Reply[] = [];
  for (const { start, end, owners } of runs) {
    const [master = -1] = owners;
    const isNew = owners.length > 1 && !introductions.has(master);
    if (isNew) introductions.set(master, row({ start, end: start }, [master]));
    const rest = isNew ? start + 1 : start;
    if (rest <= end) rows.push(row({ start: rest, end }, owners));
  }
  return [...introductions.values(), ...rows];
}

/** Reports one shard per distinct preference list, plus one for each member that owns no slots. */
export const clusterShardsReply: View = cachedView(({ runs, members }) => {
  const shards = new Map<
    string,
    { readonly slots: number[]; readonly owners: readonly number[] }
  >();
  const shardOf = (owners: readonly number[]): number[] => {
    const name = owners.join();
    const shard = shards.get(name) ?? { slots: [], owners };
    shards.set(name, shard);
    return shard.slots;
  };
  for (const { start, end, owners } of runs) shardOf(owners).push(start, end);
  const owning = new Set(runs.flatMap(({ owners }) => owners));
  for (const index of members.keys()) if (!owning.has(index)) shardOf([index]);
  return [...shards.values()].map(
    ({ slots, owners }) =>
      new MapReply([
        ['slots', slots],
        [
          'nodes',
          owners.map((owner, rank) => shardNode(members[owner], rank === 0 ? 'master' : 'replica')),
        ],
      ]),
  );
});

function shardNode(member: ClientSlotMapMember | undefined, role: 'master' | 'replica'): Reply {
  if (member === undefined) return null;
  const ifSet = (name: string, value: string | number): Field[] => (value ? [[name, value]] : []);
  return new MapReply([
    ['id', member.id],
    ['port', member.plainPort],
    ...ifSet('tls-port', member.tlsPort),
    ['ip', member.host],
    ['endpoint', member.endpoint ?? ''],
    ...ifSet('hostname', member.hostname),
    ['role', role],
    ['replication-offset', 0],
    ['health', member.state === 'down' ? 'fail' : 'online'],
  ]);
}

/** CLUSTER NODES flags by member state. Joining and leaving members appear as ordinary masters. */
const flagsByState: { readonly [state in SlotMapMember['state']]: string } = {
  up: 'master',
  suspect: 'master,fail?',
  down: 'master,fail',
  joining: 'master',
  leaving: 'master',
};

export const clusterNodesReply: View = cachedView((map) => {
  const ranges = rangesByMaster(map);
  const lines = map.members.map(({ id, host, hostname, port, peerPort, state }, index) => {
    const flags = index === map.self ? `myself,${flagsByState[state]}` : flagsByState[state];
    const link = state === 'down' ? 'disconnected' : 'connected';
    const slots = (ranges[index] ?? []).map((range) => ` ${formatRange(range)}`).join('');
    const address = `${host}:${port}@${peerPort}${hostname === '' ? '' : `,${hostname}`}`;
    return `${id} ${address} ${flags} - 0 0 ${map.version} ${link}${slots}\n`;
  });
  return new Verbatim(lines.join(''));
});

function formatRange({ start, end }: SlotRange): string {
  return start === end ? `${start}` : `${start}-${end}`;
}

/**
 * `cluster_state` is `ok` unless all owners of some slot are down, which makes that slot
 * unreadable.
 */
export const clusterInfoReply: View = cachedView((map) => {
  const { members, version } = map;
  const masters = rangesByMaster(map).map((ranges, index) => ({
    state: members[index]?.state,
    slots: ranges.reduce((sum, { start, end }) => sum + end - start + 1, 0),
  }));
  const slotsIn = (wanted: SlotMapMember['state']): number =>
    masters.reduce((sum, { state, slots }) => sum + (state === wanted ? slots : 0), 0);
  const [suspect, failed] = [slotsIn('suspect'), slotsIn('down')];
  const fields: readonly (readonly [string, string | number])[] = [
    ['cluster_state', failed === 0 ? 'ok' : 'fail'],
    ['cluster_slots_assigned', slotCount],
    ['cluster_slots_ok', slotCount - suspect - failed],
    ['cluster_slots_pfail', suspect],
    ['cluster_slots_fail', failed],
    ['cluster_known_nodes', members.length],
    ['cluster_size', masters.filter(({ slots }) => slots > 0).length],
    ['cluster_current_epoch', version],
    ['cluster_my_epoch', version],
    ['cluster_stats_messages_sent', 0],
    ['cluster_stats_messages_received', 0],
    ['total_cluster_links_buffer_limit_exceeded', 0],
  ];
  return new Verbatim(fields.map(([name, value]) => `${name}:${value}\r\n`).join(''));
});

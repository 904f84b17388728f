/**
 * Publishes Sentinel's events to this node's subscribers. Most clients follow `+switch-master`, but
 * node-redis listens only to the events about replicas, so a switch produces both.
 */

import { encodeLossless } from '../../base/lossless-utf8.ts';
import { buildPush } from '../../cluster/pubsub/topics.ts';
import type { SentinelMember, SentinelView } from '../../cluster/sentinel/master-election.ts';
import type { ConnectionsDeps } from '../core/deps.ts';
import type { Settings } from '../settings/settings.ts';
import {
  type AddressResolver,
  addressResolver,
  formatAddress,
  masterNames,
  type SentinelRole,
} from './sentinel-addresses.ts';

/** For `+switch-master`, the member is the former master. */
type SentinelEvent = readonly [channel: string, role: SentinelRole, member: SentinelMember];

/** Returns a function that publishes the differences between the views that it is called with. */
export function createEventPublisher(
  settings: Settings,
  { clients, pubsub }: Pick<ConnectionsDeps, 'clients' | 'pubsub'>,
): (view: SentinelView) => void {
  let previous: SentinelView | undefined;
  return (view) => {
    const { master } = view;
    // Clients react to an event by asking for the master, so wait until there is one.
    if (master?.isAvailable !== true) return;
    const events = eventsBetween(previous ?? view, view);
    previous = view;
    for (const event of events) {
      const channel = Buffer.from(event[0]);
      for (const topic of pubsub.topics.matching('channel', channel)) {
        const kind = topic.kind === 'pattern' ? 'pattern' : 'channel';
        for (const client of clients.all().filter((one) => topic.subscribers.has(one))) {
          const addressOf = addressResolver(settings, client.session);
          for (const name of masterNames(settings)) {
            const message = encodeLossless(formatEvent(event, name, master, addressOf));
            client.push(buildPush(kind, topic.name, channel, message));
          }
        }
      }
    }
  };
}

function eventsBetween(before: SentinelView, now: SentinelView): readonly SentinelEvent[] {
  const events: SentinelEvent[] = [];
  if (before.master !== undefined && before.master.id !== now.master?.id) {
    events.push(['+switch-master', 'master', before.master]);
  }
  const remaining = new Map(before.members.map((member) => [member.id, member]));
  for (const member of now.members) {
    const known = remaining.get(member.id);
    remaining.delete(member.id);
    if (!member.isSelf && member.ports !== undefined && known?.ports === undefined) {
      events.push(['+sentinel', 'sentinel', member]);
    }
    if (member === now.master) continue;
    if (known === undefined || known === before.master) events.push(['+slave', 'slave', member]);
    if (member.isAvailable !== (known?.isAvailable ?? true)) {
      events.push([member.isAvailable ? '-sdown' : '+sdown', 'slave', member]);
    }
  }
  for (const removed of remaining.values()) {
    if (removed.isAvailable) events.push(['+sdown', 'slave', removed]);
  }
  return events;
}

function formatEvent(
  [, role, member]: SentinelEvent,
  name: string,
  master: SentinelMember,
  addressOf: AddressResolver,
): string {
  const subject = addressOf(member, role);
  const { host, port } = addressOf(master, 'master');
  if (role === 'master') return `${name} ${subject.host} ${subject.port} ${host} ${port}`;
  const instance = role === 'sentinel' ? member.id : formatAddress(subject);
  return `${role} ${instance} ${subject.host} ${subject.port} @ ${name} ${host} ${port}`;
}

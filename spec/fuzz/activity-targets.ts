/** Fuzz targets for the members' reports of their traffic and slow log. */
import {
  decodeSlowRequests,
  decodeTraffic,
  encodeSlowRequests,
  encodeTraffic,
  type SlowRequest,
  type TrafficTotals,
} from '../../lib/server/activity/activity-messages.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

export const sampleTraffic: TrafficTotals = {
  commands: 2 ** 40,
  errors: 3,
  durations: new Map([
    [17, 5],
    [2 ** 31, 1],
  ]),
};

export const sampleSlowRequests: readonly SlowRequest[] = [
  { atSeconds: 1_800_000_000, durationUs: 12_345, command: 'GET café', client: '10.0.0.1:5000' },
];

export const activityTargets: readonly FuzzTarget[] = [
  codecTarget('traffic report', {
    values: [sampleTraffic],
    write: encodeTraffic,
    read: decodeTraffic,
  }),
  codecTarget('slow log report', {
    values: [[], sampleSlowRequests],
    write: encodeSlowRequests,
    read: decodeSlowRequests,
  }),
];

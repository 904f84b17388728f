import { expect } from 'chai';
import {
  maxRetryKeysInFlight,
  type RetryingClient,
  RetryPacer,
} from '../../../lib/replication/blocking/retry-pacer.ts';
import { ManualTime } from '../../support/manual-time.ts';

function queueClients(count: number, keysCount = 1, isNeeded = (_: number): boolean => true) {
  const time = new ManualTime();
  const clients = Array.from({ length: count }, () => ({ keys: Array(keysCount) }));
  const started: RetryingClient[] = [];
  const pacer = new RetryPacer<RetryingClient>(time.system(), (client) => {
    if (!isNeeded(clients.indexOf(client as (typeof clients)[number]))) return false;
    started.push(client);
    return true;
  });
  for (const client of clients) pacer.add(client);
  return { time, clients, started, pacer };
}

describe('RetryPacer', () => {
  it('starts retries in order as earlier retries finish', async () => {
    const { time, clients, started, pacer } = queueClients(200);
    await time.advance(100);
    expect(started).to.have.ordered.members(clients.slice(0, maxRetryKeysInFlight));
    for (const client of started.slice(0, 5)) pacer.finish(client);
    await time.advance(60);
    expect(started).to.have.ordered.members(clients.slice(0, maxRetryKeysInFlight + 5));
  });

  it('limits retries by key count, but always allows one', async () => {
    const { time, started } = queueClients(10, 10 * maxRetryKeysInFlight);
    await time.advance(100);
    expect(started).to.have.lengthOf(1);
  });

  it('is not blocked indefinitely by retries that never finish', async () => {
    const { time, clients, started } = queueClients(200);
    await time.advance(2000);
    expect(started).to.have.ordered.members(clients);
    expect(time.pendingTimers).to.equal(0);
  });

  it('does not count retries that are no longer needed toward the limit', async () => {
    const { time, clients, started } = queueClients(200, 1, (at) => at >= 190);
    await time.advance(20);
    expect(started).to.have.ordered.members(clients.slice(190));
  });

  it('cancels its timer when the last client is removed', () => {
    const { time, clients, pacer } = queueClients(3);
    for (const client of clients) pacer.remove(client);
    expect(time.pendingTimers).to.equal(0);
  });
});

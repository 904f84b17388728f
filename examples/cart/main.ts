/** Fills one shopping cart from both sides of a network partition, and prints the merged result. */

import { Redis } from 'ioredis';
import { DemoRing } from './demo-ring.ts';

const cart = 'cart:{alice}';
const clicks = 'clicks:{alice}';

async function addItem(device: string, redis: Redis, item: string, count: number): Promise<void> {
  await redis.multi().hincrby(cart, item, count).expire(cart, 3600).exec();
  await redis.incr(clicks);
  console.log(`  ${device} adds ${item} x ${count}`);
}

async function showCart(device: string, redis: Redis): Promise<void> {
  const items = Object.entries(await redis.hgetall(cart)).sort();
  const text = items.map(([item, count]) => `${item} x ${count}`).join(', ');
  console.log(`  ${device} sees ${text} after ${await redis.get(clicks)} clicks`);
}

console.log('Starting five nodes');
const ring = await DemoRing.start(5, { 'sloppy-increments': true, 'sloppy-reads': true });
// The phone's side will have only one of the cart's three owners.
const [owner = '', otherOwner = '', , fallback = ''] = await ring.ownersFirst(cart);
const phone = new Redis(ring.urlOf(owner));
const laptop = new Redis(ring.urlOf(otherOwner));
await addItem('laptop', laptop, 'milk', 1);

console.log('Partitioning two nodes (phone) from the other three (laptop)');
await ring.partition([owner, fallback]);
await addItem('phone', phone, 'milk', 2);
await addItem('phone', phone, 'bread', 1);
await addItem('laptop', laptop, 'milk', 3);
await addItem('laptop', laptop, 'eggs', 12);
await showCart('phone', phone);
await showCart('laptop', laptop);

console.log('Healing the partition');
await ring.heal();
await showCart('phone', phone);
await showCart('laptop', laptop);

phone.disconnect();
laptop.disconnect();
await ring.stop();

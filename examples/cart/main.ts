/** Fills one shopping cart from both sides of a network partition, and prints the merged result. */

import { Redis } from 'ioredis';
import { DemoRing } from './demo-ring.ts';

const cart = 'cart:alice';
const clicks = 'clicks:alice';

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
const ring = await DemoRing.start(5, { 'sloppy-increments': true });
const phone = new Redis(ring.urlOf('n1'));
const laptop = new Redis(ring.urlOf('n5'));
await addItem('laptop', laptop, 'milk', 1);

console.log('Partitioning n1 and n2 (phone) from n3, n4 and n5 (laptop)');
await ring.partition(['n1', 'n2']);
await addItem('phone', phone, 'milk', 2);
await addItem('phone', phone, 'bread', 1);
await addItem('laptop', laptop, 'milk', 3);
await addItem('laptop', laptop, 'eggs', 12);

console.log('Healing the partition');
await ring.heal();
await showCart('phone', phone);
await showCart('laptop', laptop);

phone.disconnect();
laptop.disconnect();
await ring.stop();

/**
 * An isolated network for a ring. Each node runs in its own network namespace, connected by a
 * bridge in a hub namespace where the trial runs. A partition moves some nodes to a second bridge.
 * Frames between the two sides are then silently dropped, as when a switch fails, while the trial
 * can still reach every node. The host's network is not touched, and all addresses are in
 * 127.0.0.0/8, which these namespaces route like any other network.
 */
import { spawnSync } from 'node:child_process';

const hub = 'redynamo-hub';
const hubAddress = '127.77.0.254';
const mainBridge = 'br0';
const isolatedBridge = 'br1';
/** Both bridges share a MAC address, so a node's ARP entry for the hub stays valid on either. */
const hubMac = '02:00:00:00:00:fe';

export function namespaceAddress(index: number): string {
  return `127.77.0.${index + 1}`;
}

/** Command prefix for running in the hub namespace, which can reach all nodes. */
export const hubPrefix: readonly string[] = ['ip', 'netns', 'exec', hub];

/** Returns the command prefix for running in a node's namespace. */
export function namespacePrefix(index: number): string[] {
  return ['ip', 'netns', 'exec', nameOf(index)];
}

function nameOf(index: number): string {
  return `redynamo-${index + 1}`;
}

function ip(line: string): void {
  const { status, stderr } = spawnSync('ip', line.split(' '), { encoding: 'utf8' });
  if (status !== 0) throw new Error(`ip ${line}: ${stderr}`);
}

function addNamespace(name: string): void {
  ip(`netns add ${name}`);
  ip(`netns exec ${name} sysctl -qw net.ipv4.conf.all.route_localnet=1`);
  ip(`-n ${name} link set lo up`);
  ip(`-n ${name} addr del 127.0.0.1/8 dev lo`);
  ip(`-n ${name} addr add 127.0.0.1/16 dev lo`);
}

/** Creates the namespaces, replacing any left over from an earlier run. Requires root. */
export function createNamespaces(count: number): void {
  removeNamespaces(count);
  addNamespace(hub);
  for (const bridge of [mainBridge, isolatedBridge]) {
    ip(`-n ${hub} link add ${bridge} address ${hubMac} type bridge`);
    ip(`-n ${hub} link set ${bridge} up`);
  }
  ip(`-n ${hub} addr add ${hubAddress}/24 scope global dev ${mainBridge}`);
  for (let index = 0; index < count; index += 1) {
    const name = nameOf(index);
    addNamespace(name);
    ip(`-n ${hub} link add ve${index} type veth peer name eth0 netns ${name}`);
    ip(`-n ${hub} link set ve${index} master ${mainBridge} up`);
    ip(`-n ${name} addr add ${namespaceAddress(index)}/24 scope global dev eth0`);
    ip(`-n ${name} link set eth0 up`);
  }
}

export function removeNamespaces(count: number): void {
  for (let index = 0; index < count; index += 1) {
    spawnSync('ip', ['netns', 'del', nameOf(index)]);
  }
  spawnSync('ip', ['netns', 'del', hub]);
}

/** Partitions the given nodes from the rest of the ring. */
export function partitionNodes(nodes: readonly number[]): void {
  for (const index of nodes) {
    ip(`-n ${hub} link set ve${index} master ${isolatedBridge}`);
    ip(`-n ${hub} route add ${namespaceAddress(index)}/32 dev ${isolatedBridge} src ${hubAddress}`);
  }
}

export function reconnectNodes(nodes: readonly number[]): void {
  for (const index of nodes) {
    ip(`-n ${hub} route del ${namespaceAddress(index)}/32 dev ${isolatedBridge}`);
    ip(`-n ${hub} link set ve${index} master ${mainBridge}`);
  }
}

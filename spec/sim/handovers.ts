/**
 * Copies that a node gives up because others have them (rule: synced before deleted): they must be
 * on the disks of those others, whatever happens to their power.
 *
 *   I1   a hint goes once its target has it, or all owners of the key in a layout of the holder
 */
import type { Record } from '../../lib/model/causal/record.ts';
import type { Clients } from './clients.ts';
import { clientKey, targetOf } from './ledger.ts';
import type { Referee } from './running.ts';

type Parties = Pick<Referee, 'ring' | 'copies' | 'layouts' | 'complain' | 'mark'>;

export function checkHandedOver(
  { ring, copies, layouts, complain, mark }: Parties,
  clients: Clients,
  { host, hint, record }: { readonly host: string; readonly hint: string; readonly record: Record },
): void {
  const holder = ring.machines.findIndex((machine) => machine.host === host);
  const isThere = (node: number): boolean => ring.isPresent(node) && !copies.doomed.has(node);
  if (holder < 0 || [...clients.robbedNodes].some(isThere)) return;
  const key = clientKey(hint);
  const target = layouts.nodeOf(targetOf(hint));
  if (!layouts.ownersOf(key).some((node) => node === target)) mark('hint of a former owner');
  if (target !== undefined && copies.areOn([target], key, record)) return;
  // A later owner fills itself from those that own it now.
  const own = layouts.tableOf(holder)?.layouts ?? [];
  const isHanded = own.some((layout) => {
    return copies.areOn(layouts.ownersIn(layout, key).filter(isThere), key, record);
  });
  if (isHanded) return;
  complain('I1', `${host} drops a hint of ${key}, which is not on the disks of its owners`);
}

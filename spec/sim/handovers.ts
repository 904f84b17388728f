/**
 * Checks hinted handoff. A node may delete a hint only after its recipients have synced the data to
 * disk, so that it survives a power failure (rule: sync before delete).
 *
 *   I1   a hint is deleted only once its target has the data, or all owners of the key in one of
 *        the holder's layouts do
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
  // One layout is enough, because future owners bootstrap from the current ones.
  const own = layouts.tableOf(holder)?.layouts ?? [];
  const isHanded = own.some((layout) => {
    return copies.areOn(layouts.ownersIn(layout, key).filter(isThere), key, record);
  });
  if (isHanded) return;
  complain('I1', `${host} deleted a hint for ${key} before its owners had synced the data`);
}

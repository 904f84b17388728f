/**
 * Checks hinted handoff. A node may delete a hint only after its recipients have synced the data to
 * disk, so that it survives a power failure (rule: sync before delete).
 *
 *   I1   a hint is deleted only once its target has the data, or all owners of the key in one of
 *        the holder's layouts do
 */
import type { Record } from '../../lib/model/causal/record.ts';
import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import { clientKeyOfRow, hintTargetOf } from './ledger.ts';

type Deps = Pick<CheckerContext, 'ring' | 'copies' | 'layouts' | 'reportViolation' | 'mark'>;

export function checkHintHandoff(
  { ring, copies, layouts, reportViolation, mark }: Deps,
  clients: SimClients,
  { host, hint, record }: { readonly host: string; readonly hint: string; readonly record: Record },
): void {
  const holder = ring.machines.findIndex((machine) => machine.host === host);
  const isActive = (node: number): boolean => ring.isPresent(node) && !copies.doomed.has(node);
  if (holder < 0 || [...clients.nodesWithDataLoss].some(isActive)) return;
  const key = clientKeyOfRow(hint);
  const target = layouts.nodeOf(hintTargetOf(hint));
  if (!layouts.ownersOf(key).some((node) => node === target)) mark('hint of a former owner');
  if (target !== undefined && copies.isSyncedOn([target], key, record)) return;
  // One layout is enough, because future owners bootstrap from the current ones.
  const own = layouts.tableOf(holder)?.layouts ?? [];
  const isDelivered = own.some((layout) => {
    return copies.isSyncedOn(layouts.ownersIn(layout, key).filter(isActive), key, record);
  });
  if (isDelivered) return;
  reportViolation('I1', `${host} deleted a hint for ${key} before its owners had synced the data`);
}

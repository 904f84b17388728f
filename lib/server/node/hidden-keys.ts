/** With `cluster-enabled yes` there is only database 0, whatever the disk holds. */

import type { Log } from '../../base/runtime/ports.ts';
import type { Store } from '../../storage/engine/store.ts';
import { tallyLive } from '../../storage/records/tallies.ts';
import type { Config } from '../config/config.ts';

/** Says how many keys no client can reach, if there are any, once they are counted. */
export function warnOfHiddenKeys(config: Config, databases: number, store: Store, log: Log): void {
  if (!config.flag('cluster-enabled')) return;
  const warn = (): void => {
    const keys: { [database: string]: number } = {};
    for (let db = 1; db < databases; db += 1) {
      const count = store.tally(tallyLive(db));
      if (count > 0) keys[`db${db}`] = count;
    }
    if (Object.keys(keys).length === 0) return;
    log.warning(
      'with cluster-enabled yes clients reach only database 0: to move these keys there, ' +
        'start with cluster-enabled no',
      { keys },
    );
  };
  store.verified.listen(warn, () => {});
}

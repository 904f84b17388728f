/**
 * Opens the store in each given directory, waits for its integrity scan, reads every record and
 * prints one line of JSON. It runs as a separate process because corruption can make LevelDB abort.
 */
import { StoreError } from '../../../lib/base/errors.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { rowText, storeOptions, testDataKey } from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';

export const recordsCount = 3000;
export const valueAt = (index: number): string => `value ${index} `.repeat(5);

export interface InspectionOutcome {
  readonly opened: boolean;
  readonly sound: boolean;
  readonly problems: number;
  /** Number of written records that the store reports as absent. */
  readonly missing: number;
  /** Number of records whose value differs from the value written. */
  readonly wrong: number;
}

export const failedOpenOutcome: InspectionOutcome = {
  opened: false,
  sound: false,
  problems: 1,
  missing: 0,
  wrong: 0,
};

async function inspect(directory: string, salvages: boolean): Promise<InspectionOutcome> {
  const system = createRealSystem(silentLog);
  const storage = new LevelStorage(directory, system, { salvages });
  const store = new Store(storage, system, storeOptions);
  const report = await store.open().catch(ignoreStoreError);
  if (report === undefined) return failedOpenOutcome;
  const { intact } = await store.verified;
  let missing = 0;
  let wrong = 0;
  for (let index = 0; index < recordsCount; index += 1) {
    const read = (async () => rowText(await store.get(testDataKey(`k${index}`))) ?? 'missing')();
    const found = await read.catch(ignoreStoreError);
    if (found === 'missing') missing += 1;
    else if (found !== undefined && found !== valueAt(index)) wrong += 1;
  }
  await store.close();
  return { opened: true, sound: intact, problems: report.problems.length, missing, wrong };
}

function ignoreStoreError(error: unknown): undefined {
  if (!(error instanceof StoreError)) throw error;
}

const [, script, salvages, ...directories] = process.argv;
for (const directory of script === import.meta.filename ? directories : []) {
  console.log(JSON.stringify(await inspect(directory, salvages === 'true')));
}

/**
 * `one.ts DIRECTORY OPTIONS_JSON FAULT...` runs one fault experiment as a child process. It writes the
 * results to `run.json` and the history to `history.ndjson` in DIRECTORY.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findFault } from './catalogue.ts';
import { runExperiment } from './experiment.ts';
import { toNdjson } from './history.ts';

const [directory = '', options = '{}', ...names] = process.argv.slice(2);
const { history, ...run } = await runExperiment(names.map(findFault), JSON.parse(options));
writeFileSync(join(directory, 'history.ndjson'), toNdjson(history));
writeFileSync(join(directory, 'run.json'), JSON.stringify(run));
process.exit(0);

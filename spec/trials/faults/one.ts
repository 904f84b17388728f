/**
 * `one.ts DIRECTORY MINUTES FAULT...` runs one fault experiment as a child process. It writes the
 * results to `run.json` and the history to `history.ndjson` in DIRECTORY.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { faultNamed } from './catalogue.ts';
import { experiment } from './experiment.ts';
import { toNdjson } from './history.ts';

const [directory = '', minutes, ...names] = process.argv.slice(2);
const { history, ...run } = await experiment(names.map(faultNamed), Number(minutes));
writeFileSync(join(directory, 'history.ndjson'), toNdjson(history));
writeFileSync(join(directory, 'run.json'), JSON.stringify(run));
process.exit(0);

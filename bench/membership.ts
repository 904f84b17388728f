/**
 * Measures failure detection in simulated rings of complete nodes, in one process and virtual time:
 *
 *   npm run bench:membership [-- --nodes 10,100] [--seed 1] [--report]
 *
 * The messages are of all kinds and include replies. The detection time runs from the stall of an idle
 * node until all others have marked it down.
 */
import { LargeRing } from '../spec/sim/large-ring.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { ResultTable, reportOption } from './results.ts';

const { values } = parseOptions(import.meta.url, {
  nodes: { type: 'string', default: '10,100' },
  seed: { type: 'string', default: '1' },
  ...reportOption,
});
/** Covers a round of anti-entropy. */
const idleMs = 60_000;

const header = ['Nodes', 'Idle messages per node and second', 'Detection of a frozen node (s)'];
const table = new ResultTable('membership', header);
for (const nodes of values.nodes.split(',')) {
  const ring = await LargeRing.start(Number(values.seed), Number(nodes));
  const messages = await ring.measureIdleMessages(idleMs);
  const freezeMs = await ring.freeze(1);
  table.add(nodes, messages.toFixed(0), (freezeMs / 1000).toFixed(1));
}
table.finish(values);

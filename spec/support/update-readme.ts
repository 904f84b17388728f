/** `npm run readme`: regenerates the generated sections of the README and the manual. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sections, withSection } from './readme-tables.ts';
import { root } from './root.ts';

for (const section of sections) {
  const file = join(root, section.page);
  writeFileSync(file, withSection(readFileSync(file, 'utf8'), section));
}

import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { root } from '../support/root.ts';
import { createTempDirectory } from '../support/server-process.ts';

function rename(source: string): string {
  const directory = createTempDirectory();
  const path = join(directory, 'bundle.cjs');
  try {
    writeFileSync(path, source);
    execFileSync(process.execPath, [join(root, 'scripts/rename-private.mjs'), path]);
    return readFileSync(path, 'utf8');
  } finally {
    rmSync(directory, { recursive: true });
  }
}

describe('renaming the private members of the bundle', () => {
  it('changes members, but neither text nor positions', () => {
    const sourceWith = (sign: string) =>
      `// µ #a\nclass A { ${sign}a = '#a'; ${sign}b() { return this.${sign}a + /#a/; } }`;
    expect(rename(sourceWith('#'))).to.equal(sourceWith('$'));
  });

  it('keeps the members of subclasses and nested classes apart', () => {
    const source = `
      var A = class _A { #x = 1; #y = 2; a() { return this.#x; } };
      var B = class extends A {};
      class C extends B {
        #x = 3;
        c() {
          const outer = this;
          return new (class { #y = 4; sum() { return outer.#x + this.#y; } })().sum();
        }
      }
      [new C().a(), new C().c()].join();`;
    expect(runInNewContext(rename(source))).to.equal('1,7');
  });
});

import { existsSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { makeDirectories } from '../../../lib/base/runtime/directories.ts';
import { createTempDirectory } from '../../support/server-process.ts';

describe('makeDirectories', () => {
  let home: string;
  beforeEach(() => {
    home = createTempDirectory();
  });

  it('creates missing parents and accepts an existing directory', () => {
    const path = join(home, 'a', 'b');
    makeDirectories(path, 0o700);
    makeDirectories(path);
    expect(statSync(path).mode & 0o777).to.equal(0o700);
  });

  it('throws the file system error when a directory cannot be created', () => {
    writeFileSync(join(home, 'file'), '');
    symlinkSync(join(home, 'not-mounted'), join(home, 'link'));
    expect(() => makeDirectories(join(home, 'file'))).to.throw(/^ENOTDIR/);
    expect(() => makeDirectories(join(home, 'file', 'data'))).to.throw(/^ENOTDIR/);
    expect(() => makeDirectories(join(home, 'link'))).to.throw(/^ENOENT.*link\/'$/);
    // /proc returns ENOENT for a name that cannot be created.
    if (existsSync('/proc/self')) expect(() => makeDirectories('/proc/x/y')).to.throw(/^ENOENT/);
  });
});

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { root } from '../../support/root.ts';

describe('the tuning of V8', () => {
  it('sets only flags that this version knows, and does not keep the process alive', async () => {
    const program = `
      import * as tuning from ${JSON.stringify(join(root, 'lib/server/launch/v8-tuning.ts'))};
      tuning.tuneMemory();
      tuning.adaptToLoad(() => ({ cacheBytes: 2 ** 30, isTransferring: false }))();
      tuning.tuneCompilerForRing();
    `;
    const args = ['--no-warnings', '--input-type=module', '--eval', program];
    expect(await promisify(execFile)(process.execPath, args)).to.deep.equal({
      stdout: '',
      stderr: '',
    });
  });
});

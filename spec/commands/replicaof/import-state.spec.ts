import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  decodeSavedImport,
  encodeImportState,
  supersedes,
} from '../../../lib/commands/replicaof/import-state.ts';
import { root } from '../../support/root.ts';

describe('the import state', () => {
  const fixture = readFileSync(join(root, 'spec/fixtures/import-state-v1'));

  it('reads and writes version 1, and names an unknown version', () => {
    const saved = decodeSavedImport(fixture);
    expect(saved.checkpoint).to.include({ offset: 4711, db: 3 });
    expect(encodeImportState(saved)).to.deep.equal(fixture);
    expect(() => decodeSavedImport(Buffer.from('{"version":2}'))).to.throw('unknown version 2');
  });

  it('reads and writes the caveat of an ended import', () => {
    const ended = readFileSync(join(root, 'spec/fixtures/import-state-v1-caveat'));
    const saved = decodeSavedImport(ended);
    expect(saved.record.caveat).to.include('SOURCESTOPPED');
    expect(encodeImportState(saved)).to.deep.equal(ended);
  });

  it('reads and writes the selection of an import from a cluster', () => {
    const bytes = readFileSync(join(root, 'spec/fixtures/import-state-v1-cluster'));
    const saved = decodeSavedImport(bytes);
    expect(saved.options).to.include({
      selection: '["MATCH","app:*","DB","0","3"]',
      isCluster: true,
    });
    expect(encodeImportState(saved)).to.deep.equal(bytes);
  });

  it('prefers the end of an import to a concurrent takeover, but not to the next import', () => {
    const { record } = decodeSavedImport(fixture);
    const ended = { ...record, isActive: false };
    expect(supersedes(ended, { ...record, revision: 9 })).to.equal(true);
    expect(supersedes({ ...record, startedAtMs: record.startedAtMs + 1 }, ended)).to.equal(true);
  });
});

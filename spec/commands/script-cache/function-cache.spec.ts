import { expect } from 'chai';
import { FunctionCache, functionsDb } from '../../../lib/commands/script-cache/function-cache.ts';
import { ManualTime } from '../../support/manual-time.ts';
import { MemoryCoordinator } from '../../support/memory-coordinator.ts';

class ScanCountingCoordinator extends MemoryCoordinator {
  scans = 0;

  override scan(...args: Parameters<MemoryCoordinator['scan']>) {
    this.scans += 1;
    return super.scan(...args);
  }
}

describe('FunctionCache', () => {
  const time = new ManualTime();
  let ring: ScanCountingCoordinator;
  let functions: FunctionCache;
  beforeEach(() => {
    ring = new ScanCountingCoordinator({ wallMs: () => time.monotonicMs() });
    functions = new FunctionCache({ atStart: [], save: () => {} });
  });

  async function store(name: string, result: string): Promise<void> {
    const source = `#!lua name=${name}\nredis.register_function('${name}', function()
      return '${result}' end)`;
    const value = { kind: 'set', bytes: Buffer.from(source), expireAtMs: 0 } as const;
    await ring.update(functionsDb, Buffer.from(name), value);
  }

  const remove = async (name: string) =>
    ring.update(functionsDb, Buffer.from(name), { kind: 'delete' });

  const names = async () => [...(await functions.read(ring, time)).keys()].sort();

  it('scans for libraries only when the key count differs from the number of known libraries', async () => {
    expect([await names(), ring.scans]).to.deep.equal([[], 0]);
    await store('a', '1');
    functions.invalidate(['a']);
    expect([await names(), ring.scans]).to.deep.equal([['a'], 0]);
    await store('b', '1');
    expect([await names(), ring.scans]).to.deep.equal([['a', 'b'], 1]);
    await remove('a');
    expect([await names(), ring.scans]).to.deep.equal([['b'], 1]);
    await remove('b');
    await store('c', '1');
    expect([await names(), ring.scans]).to.deep.equal([['c'], 2]);
  });

  it('applies no time limit when loading a stored library', async () => {
    const source =
      "#!lua name=a\nfor i = 1, 1e6 do end redis.register_function('a', function() end)";
    const value = { kind: 'set', bytes: Buffer.from(source), expireAtMs: 0 } as const;
    await ring.update(functionsDb, Buffer.from('a'), value);
    let clockReads = 0;
    const fastClock = { wallMs: () => 0, cpuMs: () => 0, monotonicMs: () => 1000 * clockReads++ };
    expect([...(await functions.read(ring, fastClock)).keys()]).to.deep.equal(['a']);
  });

  it('does not scan for libraries when a known function is called, even if the key count differs', async () => {
    await store('a', '1');
    await store('b', '1');
    functions.invalidate(['a']);
    expect([...(await functions.read(ring, time, 'a')).keys()]).to.deep.equal(['a']);
    expect(ring.scans).to.equal(0);
    expect(functions.getCached(time, 'a')).not.to.equal(undefined);
    expect([functions.getCached(time, 'b'), functions.getCached(time)]).to.eql([
      undefined,
      undefined,
    ]);
    expect((await functions.read(ring, time, 'b')).has('b')).to.equal(true);
    expect(ring.scans).to.equal(1);
  });

  it('recompiles a library only when its source has changed', async () => {
    await store('a', '1');
    const first = (await functions.read(ring, time)).get('a');
    expect((await functions.read(ring, time)).get('a')).to.equal(first);
    await store('a', '2');
    expect((await functions.read(ring, time)).get('a')?.source.toString()).to.include("'2'");
  });

  it('does not cache libraries that changed while they were being loaded', async () => {
    ring.asyncReplies = true;
    const reading = functions.read(ring, time);
    expect(functions.read(ring, time)).to.equal(reading);
    functions.invalidate(['a']);
    expect(functions.read(ring, time)).not.to.equal(reading);
    await reading;
    functions.invalidate([]);
    expect(functions.getCached(time)).to.equal(undefined);
    await functions.read(ring, time);
    expect(functions.getCached(time)).not.to.equal(undefined);
  });
});

import { expect } from 'chai';
import { maxEvalScripts, ScriptCache } from '../../../lib/commands/script-cache/script-cache.ts';
import { sha1 } from '../../../lib/redis/lua/sha1.ts';

describe('ScriptCache', () => {
  const source = Buffer.from('return 1');

  it('compiles a script once, whether it comes from EVAL, SCRIPT LOAD or a peer', () => {
    const scripts = new ScriptCache();
    const script = scripts.add(source, 'evaluated');
    for (const origin of ['evaluated', 'loaded', 'evaluated', 'loaded'] as const) {
      expect(scripts.add(Buffer.from(source), origin)).to.equal(script);
    }
    scripts.learn(Buffer.from(source));
    expect(scripts.find(script.sha1)?.script).to.equal(script);
    expect([scripts.count, scripts.bytes]).to.deep.equal([1, source.length]);
  });

  it('keeps SCRIPT LOAD scripts and evicts the least recently used EVAL scripts', () => {
    const scripts = new ScriptCache();
    const loaded = scripts.add(source, 'loaded');
    const used = scripts.add(Buffer.from('return 2'), 'evaluated');
    const unused = scripts.add(Buffer.from('return 3'), 'evaluated');
    for (let n = 0; n < maxEvalScripts; n += 1) {
      scripts.add(Buffer.from(`return 4 -- ${n}`), 'evaluated');
      scripts.add(Buffer.from('return 2'), 'evaluated');
    }
    const known = [loaded, used, unused].map(({ sha1 }) => scripts.find(sha1)?.script);
    expect(known).to.deep.equal([loaded, used, undefined]);
  });

  it('finds a script that was forwarded to another member, provided that it compiles', () => {
    const scripts = new ScriptCache();
    scripts.addForwarded(source);
    const name = sha1(source);
    expect([scripts.count, scripts.sourceOf(name)]).to.deep.equal([0, source]);
    expect(scripts.find(name)?.script).to.equal(scripts.add(source, 'evaluated'));
    expect(scripts.sourceOf(name)).to.deep.equal(source);
    const invalid = Buffer.from('return return');
    scripts.addForwarded(invalid);
    expect(scripts.find(sha1(invalid))).to.equal(undefined);
    const flushed = Buffer.from('return 2');
    scripts.addForwarded(flushed);
    scripts.flush();
    expect(scripts.sourceOf(sha1(flushed))).to.equal(undefined);
  });
});

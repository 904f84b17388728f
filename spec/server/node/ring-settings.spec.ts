/** Tests how the configured R and W are adjusted to the size of the ring. */
import { expect } from 'chai';
import type { RingView } from '../../../lib/cluster/leadership/ring-view.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { Config } from '../../../lib/server/config/config.ts';
import { minWriteQuorum, watchOperationSettings } from '../../../lib/server/node/ring-settings.ts';
import { identicalCandidates } from '../../model/ring/arbitraries.ts';

/** A fake ring with one layout for each member count. Reads use the first layout. */
class FakeRing {
  readonly #listeners: (() => void)[] = [];
  #counts: readonly number[];

  constructor(...counts: readonly number[]) {
    this.#counts = counts;
  }

  resize(...counts: readonly number[]): void {
    this.#counts = counts;
    for (const listener of this.#listeners) listener();
  }

  get view(): Pick<RingView, 'n' | 'layouts' | 'onChange'> {
    const layouts = (): ReturnType<typeof createInitialLayout>[] =>
      this.#counts.map((count) => createInitialLayout(identicalCandidates(count), 16, 3));
    return {
      get layouts() {
        return layouts();
      },
      get n() {
        return layouts()[0]?.n ?? 0;
      },
      onChange: (listener) => this.#listeners.push(listener),
    };
  }
}

function configured(...lines: readonly (readonly [string, string])[]): Config {
  const config = new Config();
  for (const [name, value] of lines) config.applyDirective(name, [value]);
  return config;
}

describe('ring operation settings', () => {
  it('caps N at the number of members, and R and W at N', () => {
    const ring = new FakeRing(1);
    const settings = watchOperationSettings(configured(), ring.view, 3);
    expect(settings().quorum(0)).to.include({ n: 1, r: 1, w: 1 });
    ring.resize(2);
    expect(settings().quorum(0)).to.include({ n: 2, r: 2, w: 2 });
    ring.resize(5);
    expect(settings().quorum(0)).to.include({ n: 3, r: 2, w: 2 });
  });

  it("defaults R and W to a majority of the ring's N unless quorum is set", () => {
    const five = new FakeRing(5).view;
    const quorumOf = (config: Config): unknown => {
      const { r, w } = watchOperationSettings(config, { ...five, n: 5 }, 5)().quorum(0);
      return [r, w, minWriteQuorum(config, 5)];
    };
    expect(quorumOf(configured())).to.deep.equal([3, 3, 3]);
    expect(quorumOf(configured(['quorum', '5 2 2']))).to.deep.equal([2, 2, 2]);
    expect(minWriteQuorum(configured(), 2)).to.equal(2);
  });

  it('retains the configured W while the ring is too small for it', () => {
    const settings = watchOperationSettings(configured(), new FakeRing(1).view, 3);
    expect(settings().quorum(0)).to.include({ w: 1, configuredW: 2 });
  });

  it('takes W from the larger layout and R from the read layout during a layout change', () => {
    const ring = new FakeRing(1, 3);
    const settings = watchOperationSettings(configured(), ring.view, 3);
    expect(settings().quorum(0)).to.include({ n: 1, r: 1, w: 2 });
    ring.resize(3, 1);
    expect(settings().quorum(0)).to.include({ n: 3, r: 2, w: 2 });
  });

  it('applies quorum-db only to the database that it names', () => {
    const settings = watchOperationSettings(
      configured(['quorum-db', '3 1 3']),
      new FakeRing(3).view,
      3,
    );
    expect(settings().quorum(3)).to.include({ n: 3, r: 1, w: 3 });
    expect(settings().quorum(2)).to.include({ n: 3, r: 2, w: 2 });
  });

  it('lowers the maximum string size when values are replicated', () => {
    const ring = new FakeRing(1);
    const config = configured();
    const settings = watchOperationSettings(config, ring.view, 3);
    expect(settings().limits.maxStringBytes).to.equal(512 * 1024 * 1024);
    ring.resize(3);
    expect(settings().limits.maxStringBytes).to.equal(64 * 1024 * 1024);
    config.set([['proto-max-bulk-len', '2mb']]);
    expect(settings().limits.maxStringBytes).to.equal(2 * 1024 * 1024);
  });

  it('caches the settings until a directive or the ring changes', () => {
    const config = configured();
    const ring = new FakeRing(3);
    const settings = watchOperationSettings(config, ring.view, 3);
    const first = settings();
    expect(settings()).to.equal(first);
    config.set([['request-timeout-ms', '750']]);
    expect(settings().timeoutMs).to.equal(750);
    ring.resize(2);
    expect(settings().quorum(0).n).to.equal(2);
  });

  it('computes the lowest W across all databases', () => {
    expect(minWriteQuorum(configured(), 3)).to.equal(2);
    expect(minWriteQuorum(configured(['quorum-db', '3 3 1']), 3)).to.equal(1);
    expect(minWriteQuorum(configured(['quorum', '5 3 4'], ['quorum-db', '1 1 5']), 5)).to.equal(4);
  });
});

import { expect } from 'chai';
import * as fc from 'fast-check';
import { renderBarChartSvg } from '../../bench/bar-chart.ts';
import { axisTicks, type Chart, renderChartSvg } from '../../bench/chart.ts';

/** A lower bound on the rendered width of a character. */
const letterWidth = 6;
const letterHeight = 9;

interface Box {
  readonly content: string;
  readonly left: number;
  readonly right: number;
  readonly bottom: number;
}

/** Returns the bounding boxes of all unrotated labels. */
function labelBoxes(svg: string): readonly Box[] {
  const found = svg.matchAll(/<text x="(\S+)" y="(\S+)" ([^>]*)>([^<]*)</g);
  return [...found].flatMap(([, x, y, attributes = '', content = '']) => {
    if (attributes.includes('rotate')) return [];
    const width = content.length * letterWidth;
    const before = attributes.includes('end') ? 1 : attributes.includes('middle') ? 0.5 : 0;
    const left = Number(x) - before * width;
    return [{ content, left, right: left + width, bottom: Number(y) }];
  });
}

function overlaps(a: Box, b: Box): boolean {
  const isBeside = a.right <= b.left || b.right <= a.left;
  return !isBeside && Math.abs(a.bottom - b.bottom) < letterHeight;
}

const charts: fc.Arbitrary<Chart> = fc
  .record({
    isLog: fc.boolean(),
    end: fc.constantFrom(2, 7, 60, 1234, 1e6),
    high: fc.constantFrom(0.004, 1, 3, 99, 12_345, 5e6),
    names: fc.array(fc.string({ minLength: 1, maxLength: 30, unit: fc.constant('n') }), {
      minLength: 1,
      maxLength: 6,
    }),
    panelsCount: fc.integer({ min: 1, max: 3 }),
    marks: fc.array(fc.tuple(fc.nat(100), fc.nat(20), fc.integer({ min: 1, max: 40 })), {
      maxLength: 5,
    }),
  })
  .map(({ isLog, end, high, names, panelsCount, marks }) => {
    const series = names.map((name) => ({
      name,
      points: [1, (1 + end) / 2, end].map((x) => [x, (high * x) / end] as const),
    }));
    const at = (percent: number): number => 1 + ((end - 1) * Math.min(100, percent)) / 100;
    return {
      title: 'title',
      x: { label: 'x', isLog },
      panels: Array.from({ length: panelsCount }, () => ({ y: { label: 'y', isLog }, series })),
      marks: marks
        .sort(([a], [b]) => a - b)
        .map(([from, length, letters]) => {
          return { from: at(from), to: at(from + length), label: 'm'.repeat(letters) };
        }),
    };
  });

describe('benchmark charts', () => {
  it('places axis ticks at round numbers within the range', () => {
    expect(axisTicks(0, 1.05, false)).to.deep.equal([0, 0.2, 0.4, 0.6, 0.8, 1]);
    expect(axisTicks(-3, 61, false)).to.deep.equal([0, 10, 20, 30, 40, 50, 60]);
    expect(axisTicks(7, 120, true)).to.deep.equal([10, 20, 50, 100]);
    expect(axisTicks(0.5, 20_000, true)).to.deep.equal([1, 10, 100, 1000, 10_000]);
    expect(axisTicks(30, 45, true)).to.deep.equal([30, 32, 34, 36, 38, 40, 42, 44]);
  });

  it('never overlaps chart labels', async () => {
    await fc.assert(
      fc.property(charts, (chart) => {
        const texts = labelBoxes(renderChartSvg(chart));
        for (const [index, text] of texts.entries()) {
          expect(texts.slice(index + 1).filter((other) => overlaps(text, other))).to.deep.equal([]);
        }
      }),
    );
  });

  it('breaks a line at missing values and draws an isolated value as a dot', () => {
    const points = [1, 1, Number.NaN, 1, Number.NaN].map((y, x) => [x, y] as const);
    const panels = [{ y: { label: 'y' }, series: [{ name: 'a', points }] }];
    const [, path = ''] =
      /class="line" .*d="(.*)"/.exec(renderChartSvg({ title: '', x: { label: '' }, panels })) ?? [];
    expect(path.replaceAll(/[\d. ]+/g, '')).to.equal('MLLML');
  });

  it('draws bars in proportion to their values, and escapes their labels', () => {
    const svg = renderBarChartSvg({
      title: 'title',
      unit: 'ms',
      bars: [
        { group: '<a>', series: 'one', value: 10 },
        { group: 'b', series: 'one', value: 40 },
        { group: '<a>', series: 'two', value: 20 },
      ],
    });
    const widths = [...svg.matchAll(/width="([\d.]+)" height="14"/g)].map(([, px]) => Number(px));
    expect(widths.map((px) => (px / Math.max(...widths)).toFixed(2))).to.deep.equal([
      '0.25',
      '0.50',
      '1.00',
    ]);
    expect(labelBoxes(svg).map(({ content }) => content)).to.include.members(['10 ms', '40 ms']);
    expect(svg).not.to.include('<a>');
  });
});

import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  cellAt,
  cellBounds,
  mercatorBounds,
  positionOfScore,
  scoreOfPosition,
  scoreRangeOfCell,
} from '../../../lib/commands/geo/geohash.ts';
import { coveringCells, distanceWithin } from '../../../lib/commands/geo/shapes.ts';

const position = fc.record({
  longitude: fc.double({ min: mercatorBounds.west, max: mercatorBounds.east - 1e-6, noNaN: true }),
  latitude: fc.double({ min: mercatorBounds.south, max: mercatorBounds.north - 1e-6, noNaN: true }),
});

describe('the geohash grid', () => {
  it('round-trips any position with an error of less than a metre', async () => {
    await fc.assert(
      fc.property(position, (given) => {
        const found = positionOfScore(scoreOfPosition(given));
        expect(found.longitude).to.be.closeTo(given.longitude, 360 / 2 ** 26);
        expect(found.latitude).to.be.closeTo(given.latitude, 180 / 2 ** 26);
      }),
    );
  });

  it('maps a cell to a score range that contains exactly the positions inside it', async () => {
    await fc.assert(
      fc.property(position, position, fc.integer({ min: 1, max: 26 }), (centre, other, step) => {
        const cell = cellAt(centre, step);
        const { west, south, east, north } = cellBounds(cell);
        const { longitude, latitude } = positionOfScore(scoreOfPosition(other));
        const isInside =
          longitude >= west && longitude < east && latitude >= south && latitude < north;
        const [from, to] = scoreRangeOfCell(cell);
        const score = scoreOfPosition(other);
        expect(score >= from && score < to).to.equal(isInside);
        const own = scoreOfPosition(centre);
        expect(own >= from && own < to).to.equal(true);
      }),
    );
  });

  it('finds cells that cover any search shape away from the edge of the map', async () => {
    const near = fc.record({
      longitude: fc.double({ min: -120, max: 120, noNaN: true }),
      latitude: fc.double({ min: -60, max: 60, noNaN: true }),
    });
    const offset = fc.double({ min: -1, max: 1, noNaN: true });
    const metres = fc.double({ min: 1, max: 2_000_000, noNaN: true });
    await fc.assert(
      fc.property(
        near,
        metres,
        metres,
        fc.boolean(),
        offset,
        offset,
        (centre, a, b, isCircle, x, y) => {
          const shape = { centre, width: a, height: isCircle ? a : b, isCircle };
          const latitude = centre.latitude + (y * shape.height) / 111_000;
          const wide = 111_000 * Math.cos((latitude * Math.PI) / 180);
          const inside = { longitude: centre.longitude + (x * shape.width) / wide, latitude };
          fc.pre(distanceWithin(shape, inside) !== undefined);
          const score = scoreOfPosition(inside);
          const found = coveringCells(shape).some((cell) => {
            const [from, to] = scoreRangeOfCell(cell);
            return score >= from && score < to;
          });
          expect(found).to.equal(true);
        },
      ),
      { numRuns: 500 },
    );
  });
});

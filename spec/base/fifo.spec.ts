import { expect } from 'chai';
import * as fc from 'fast-check';
import { Fifo } from '../../lib/base/fifo.ts';

describe('Fifo', () => {
  it('preserves insertion order when pushes and shifts are interleaved', async () => {
    const steps = fc.array(fc.option(fc.nat(), { nil: undefined }));
    await fc.assert(
      fc.property(steps, (pushes) => {
        const fifo = new Fifo<number>();
        const model: number[] = [];
        for (const item of pushes) {
          if (item === undefined) expect(fifo.shift()).to.equal(model.shift());
          else {
            fifo.push(item);
            model.push(item);
          }
          expect(fifo.length).to.equal(model.length);
        }
        while (model.length > 0) expect(fifo.shift()).to.equal(model.shift());
        expect(fifo.shift()).to.equal(undefined);
      }),
    );
  });
});

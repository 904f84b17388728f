import { expect } from 'chai';
import * as fc from 'fast-check';
import { decodeErrorCode } from '../../lib/base/error-codes.ts';
import { NotCoordinator, RedisError } from '../../lib/base/errors.ts';

describe('error codes', () => {
  const notCoordinator = 'CLUSTERDOWN this node does not coordinate at the moment';

  it('are recovered from the texts that released versions send', () => {
    const codes = {
      [notCoordinator]: 'not-coordinator',
      'CLUSTERDOWN need 2 replicas, 1 reachable': 'unavailable',
      'BUSY too many requests are being handled': 'busy',
      'BUSYGROUP Consumer Group name already exists': 'other',
      'ERR the script ran for more than 500 ms: it was ended, and has changed nothing': 'aborted',
      'ERR user_script:1: stack overflow': 'aborted',
      "ERR Library 'lib' already exists": 'already-exists',
      'ERR you are no member of this ring': 'not-member',
      'TWIN another process runs under your id': 'duplicate-node',
      'ERR syntax error': 'generic',
    };
    for (const [text, code] of Object.entries(codes))
      expect(decodeErrorCode(text), text).to.equal(code);
  });

  it('keep the NotCoordinator text that released versions compare with', () => {
    expect(new NotCoordinator().message).to.equal(notCoordinator);
  });

  it('do not depend on the wording after the prefix', async () => {
    const wording = fc.oneof(fc.string(), fc.constantFrom(notCoordinator, 'stack overflow'));
    await fc.assert(
      fc.property(wording, (text) => {
        expect(new RedisError(`ERR ${text}`).code).to.equal('generic');
        expect(decodeErrorCode(`UNCERTAIN ${text}`)).to.equal('uncertain');
      }),
    );
  });
});

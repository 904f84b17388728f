import { expect } from 'chai';
import {
  isLoopback,
  protectedMode,
  refusal,
  tooManyClients,
} from '../../../lib/server/clients/admission.ts';
import { Config } from '../../../lib/server/config/config.ts';

describe('admission', () => {
  it('refuses strangers from elsewhere while there is no password', () => {
    expect(refusal(new Config(), 0, false)).to.equal(protectedMode);
    expect(refusal(new Config(), 0, true)).to.equal(undefined);
  });

  it('lets anybody try where the operator wants it so', () => {
    const open = new Config();
    open.set([['protected-mode', 'no']]);
    expect(refusal(open, 0, false)).to.equal(undefined);
  });

  it('refuses the client beyond maxclients', () => {
    const settings = new Config();
    settings.set([['maxclients', '2']]);
    expect(refusal(settings, 1, true)).to.equal(undefined);
    expect(refusal(settings, 2, true)).to.equal(tooManyClients);
  });

  it('knows the loopback addresses, and takes what it does not know for foreign', () => {
    for (const address of ['127.0.0.1', '127.1.2.3', '::1', '::ffff:127.0.0.1']) {
      expect(isLoopback(address), address).to.equal(true);
    }
    for (const address of ['10.0.0.1', '::', '127.evil.example', '::ffff:10.0.0.1', '']) {
      expect(isLoopback(address), address).to.equal(false);
    }
  });
});

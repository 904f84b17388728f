import { expect } from 'chai';
import {
  admissionError,
  isLoopback,
  protectedModeMessage,
  tooManyClientsMessage,
} from '../../../lib/server/clients/admission.ts';
import { Config } from '../../../lib/server/config/config.ts';

describe('client admission', () => {
  it('rejects remote clients in protected mode when no password is set', () => {
    expect(admissionError(new Config(), 0, false)).to.equal(protectedModeMessage);
    expect(admissionError(new Config(), 0, true)).to.equal(undefined);
  });

  it('admits remote clients when protected-mode is off', () => {
    const open = new Config();
    open.set([['protected-mode', 'no']]);
    expect(admissionError(open, 0, false)).to.equal(undefined);
  });

  it('rejects a client once maxclients is reached', () => {
    const settings = new Config();
    settings.set([['maxclients', '2']]);
    expect(admissionError(settings, 1, true)).to.equal(undefined);
    expect(admissionError(settings, 2, true)).to.equal(tooManyClientsMessage);
  });

  it('recognizes loopback addresses and treats any other address as remote', () => {
    for (const address of ['127.0.0.1', '127.1.2.3', '::1', '::ffff:127.0.0.1']) {
      expect(isLoopback(address), address).to.equal(true);
    }
    for (const address of ['10.0.0.1', '::', '127.evil.example', '::ffff:10.0.0.1', '']) {
      expect(isLoopback(address), address).to.equal(false);
    }
  });
});

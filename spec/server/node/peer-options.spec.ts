import { expect } from 'chai';
import { announcedHost } from '../../../lib/server/node/peer-options.ts';

describe('the address that a node announces', () => {
  const cases: readonly (readonly [string, string])[] = [
    ['* -::*', ''],
    ['0.0.0.0', ''],
    ['::', ''],
    ['-::', ''],
    ['0:0:0:0:0:0:0:0', ''],
    ['10.0.0.5', '10.0.0.5'],
    ['127.0.0.1 10.0.0.5', '10.0.0.5'],
    ['127.0.0.1 ::1 -10.0.0.5', '10.0.0.5'],
    ['-10.0.0.4 10.0.0.5', '10.0.0.5'],
    ['127.0.0.1 -::1', '127.0.0.1'],
    ['127.0.0.1 0.0.0.0', ''],
    ['fe80::1%eth0 2001:db8::7', '2001:db8::7'],
    ['localhost db1.example', 'db1.example'],
  ];
  for (const [bind, host] of cases) {
    it(`announces ${host || 'no fixed address'} with bind ${bind}`, () => {
      expect(announcedHost(bind.split(' '))).to.equal(host);
    });
  }
});

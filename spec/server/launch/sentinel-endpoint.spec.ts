import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { aclCatalogue } from '../../../lib/commands/dispatch/catalogue.ts';
import { UserRegistry } from '../../../lib/commands/session/users.ts';
import { Config } from '../../../lib/server/config/config.ts';
import { SentinelEndpoint } from '../../../lib/server/launch/sentinel-endpoint.ts';
import { silentLog } from '../../support/logs.ts';

describe('SentinelEndpoint', () => {
  function create(directives: Readonly<Record<string, string>>): SentinelEndpoint | undefined {
    const config = new Config();
    for (const [name, value] of Object.entries(directives))
      config.applyDirective(name, value.split(' '));
    const system = createRealSystem(silentLog);
    return SentinelEndpoint.create(config, system, new UserRegistry(config, system, aclCatalogue));
  }

  it('applies protected mode only while the data port has no password', () => {
    const modes = ['', 'secret'].map((requirepass) =>
      create({ 'sentinel-port': '26379', requirepass })?.settings.number('protected-mode'),
    );
    expect(modes).to.deep.equal([1, 0]);
  });

  it("does not know the data port's users", () => {
    const endpoint = create({ 'sentinel-port': '26379', user: 'app on nopass +@all' });
    expect(endpoint?.users.all.map(({ name }) => name)).to.deep.equal(['default']);
  });

  it('rejects a replica port without a Sentinel port', () => {
    expect(() => create({ 'sentinel-replica-port': '6380' })).to.throw('requires sentinel-port');
  });
});

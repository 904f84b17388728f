/** Tests parsing, enforcing and formatting ACL rules. */
import { createHash } from 'node:crypto';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { aclCatalogue } from '../../../lib/commands/dispatch/catalogue.ts';
import { type AccessRequest, findAclDenial } from '../../../lib/redis/acl/access-check.ts';
import { describePermissions as describeRights } from '../../../lib/redis/acl/description.ts';
import {
  applyAclRules,
  defaultPermissions,
  hasFullAccess,
  joinSelectors,
  type UserPermissions,
} from '../../../lib/redis/acl/permissions.ts';

const context = {
  catalogue: aclCatalogue,
  sha256: (text: string) => createHash('sha256').update(text, 'latin1').digest('hex'),
  allChannels: false,
};

function fromRules(
  text: string,
  from: UserPermissions = defaultPermissions(context),
): UserPermissions {
  const { rules } = joinSelectors(text.split(' '));
  return applyAclRules(from, rules, context, (rule, reason) => {
    throw new Error(`${rule}: ${reason}`);
  });
}

const rules = fc.array(
  fc.oneof(
    fc.constantFrom('on', 'off', 'nopass', '>a', '>b', 'resetpass', 'reset', '+@all', '-@all'),
    fc.constantFrom('sanitize-payload', 'skip-sanitize-payload', 'clearselectors', '+select|0'),
    fc.constantFrom('resetkeys', '%R~a', '%W~a', '~b', 'resetchannels', '&a', '&b', '(+get ~a)'),
    fc.constantFrom('(+@all ~* &*)', '(%R~x &y -@all +@read -get)', '+get|a', '+failover'),
    fc.constantFrom('db=2,1', 'alldbs', 'resetdbs', '(db=0 +get)', '-@blocking', '+@blocking'),
    fc.constantFrom('+hexpire', '-hexpire', '-client|capa', '+@json', '-json.set'),
    fc
      .tuple(fc.constantFrom('+', '-'), fc.constantFrom(...aclCatalogue.names))
      .map((parts) => parts.join('')),
    fc
      .tuple(fc.constantFrom('+@', '-@'), fc.constantFrom('read', 'write', 'slow', 'admin', 'list'))
      .map((parts) => parts.join('')),
  ),
  { maxLength: 12 },
);

const accessRequest = (request: string, reads = true): AccessRequest => {
  const [command, key = ''] = request.split(' ');
  const keys = key === '' ? [] : [{ key: Buffer.from(key), reads, writes: !reads }];
  return {
    command,
    firstArgument: Buffer.from(key),
    databases: () => [],
    keys: () => keys,
    channels: () => [],
    readsAnyKey: () => false,
  };
};

describe('ACL user permissions', () => {
  it('reproduces the same permissions when their description is applied to a new user', async () => {
    await fc.assert(
      fc.property(rules, (words) => {
        const permissions = fromRules(words.join(' '));
        const again = fromRules(describeRights(permissions, aclCatalogue));
        expect(again).to.deep.equal(permissions);
      }),
    );
  });

  it('allows a request only if a single selector covers all of it', () => {
    const permissions = fromRules('+get ~a (+set ~b) (+get %W~c)');
    expect(findAclDenial(permissions, accessRequest('get a'))).to.equal(undefined);
    expect(findAclDenial(permissions, accessRequest('set b', false))).to.equal(undefined);
    expect(findAclDenial(permissions, accessRequest('get b'))).to.deep.include({ reason: 'key' });
    expect(findAclDenial(permissions, accessRequest('get c'))).to.deep.include({ reason: 'key' });
    expect(findAclDenial(permissions, accessRequest('del a', false))).to.deep.include({
      reason: 'command',
    });
  });

  it('reports full access only if one selector allows all commands, keys and channels', () => {
    const unlimited = (text: string): boolean => hasFullAccess(fromRules(text), aclCatalogue);
    expect(unlimited('+@all ~* &*')).to.equal(true);
    expect(unlimited('(+@all ~* &*)')).to.equal(true);
    expect(unlimited('+@all ~* (&*)')).to.equal(false);
    expect(unlimited('+@all ~* &* -get')).to.equal(false);
  });
});

/** Fuzzes the ACL file parser against the rule parser and the writer. */
import { createHash } from 'node:crypto';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { aclCatalogue } from '../../../lib/commands/dispatch/catalogue.ts';
import { parseAclFile } from '../../../lib/redis/acl/acl-file.ts';
import { describePermissions as describeRights } from '../../../lib/redis/acl/description.ts';
import { applyAclRules, defaultPermissions } from '../../../lib/redis/acl/permissions.ts';

const sha256 = (text: string) => createHash('sha256').update(text, 'latin1').digest('hex');
const terms = { catalogue: aclCatalogue, sha256, allChannels: false };

const text = fc
  .array(fc.constantFrom(...'aZ01,()|"#\\ \t\r\n\v\0\x85\xa0\xc3\xff'), { maxLength: 3 })
  .map((bytes) => bytes.join(''));
const prefix = fc.constantFrom('', '~', '%R~', '%W', '&', '>', '+get|', 'db=', 'db=1', '-json.');
const plainRule = fc.tuple(prefix, text).map((parts) => parts.join(''));
const rules = fc.array(
  fc.oneof(
    plainRule,
    plainRule.map((rule) => `(${rule})`),
  ),
);

describe('the ACL file format', () => {
  it('round-trips every accepted rule', async () => {
    const property = fc.property(rules, (list) => {
      const rights = applyAclRules(defaultPermissions(terms), list, terms, () => {});
      const { users, errors } = parseAclFile(
        `user u ${describeRights(rights, aclCatalogue)}\n`,
        'f',
        terms,
      );
      expect(errors).to.deep.equal([]);
      expect(users.get('u')?.permissions).to.deep.equal(rights);
    });
    await fc.assert(property, {
      numRuns: 500,
      examples: [[['%RW~*', '~a']], [['(~a) &b))']], [['+get|a +@all']]],
    });
  });

  it('reports malformed input with its line number instead of throwing', async () => {
    await fc.assert(
      fc.property(rules, (list) => {
        const { errors } = parseAclFile(`user u ${list.join(' ')}`, 'f', terms);
        for (const fault of errors) expect(fault).to.match(/f:\d/);
      }),
    );
  });
});

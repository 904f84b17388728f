import { expect } from 'chai';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import { parseSyntax, type SyntaxArgument } from '../../../lib/commands/server/syntax.ts';

/**
 * Formats an argument tree compactly: `?` is optional, `*` is repeatable, `*GET` repeats the token
 * GET before each value, and `(a|b)` is a choice.
 */
function formatArgument(argument: SyntaxArgument): string {
  const { name, type, token, optional, multiple, repeatsToken, parts = [] } = argument;
  const inner =
    type === 'oneof'
      ? `(${parts.map(formatArgument).join('|')})`
      : type === 'block'
        ? `{${parts.map(formatArgument).join(' ')}}`
        : type === 'pure-token'
          ? ''
          : name;
  const body = [token, inner].filter((text) => text).join(':');
  return `${body}${optional ? '?' : ''}${multiple ? '*' : ''}${repeatsToken ? token : ''}`;
}

const cases = [
  ['', ''],
  ['key value', 'key value'],
  ['key [key ...]', 'key*'],
  ['key value [key value ...]', '{key value}*'],
  ['[section [section ...]]', 'section?*'],
  ['[WEIGHTS weight [weight ...]]', 'WEIGHTS:weight?*'],
  ['[GET pattern [GET pattern ...]]', 'GET:pattern?*GET'],
  ['source <LEFT | RIGHT> timeout', 'source (LEFT|RIGHT) timeout'],
  ['[NX | XX] [GET]', '(NX|XX)? GET?'],
  ['[EX seconds | KEEPTTL]', '(EX:seconds|KEEPTTL)?'],
  ['[TYPE <NORMAL | PUBSUB>]', 'TYPE:(NORMAL|PUBSUB)?'],
  ['key [start end [BYTE | BIT]]', 'key {start end (BYTE|BIT)?}?'],
  ['ON | OFF', '(ON|OFF)'],
  ['<ip:port | [ID client-id]>', '(ip:port|ID:client-id?)'],
] as const;

describe('command syntax parser', () => {
  for (const [syntax, tree] of cases) {
    it(`parses '${syntax}'`, () => {
      expect(parseSyntax(syntax).map(formatArgument).join(' ')).to.equal(tree);
    });
  }

  it('parses the syntax of every command without leaving any brackets', () => {
    for (const row of commandTable.flatMap((parent) => [parent, ...(parent.subcommands ?? [])])) {
      const text = parseSyntax(row.syntax).map(formatArgument).join(' ');
      expect(text, row.name).not.to.match(/[[\]<>]/);
      expect(text === '', row.name).to.equal(row.syntax === '');
    }
  });
});

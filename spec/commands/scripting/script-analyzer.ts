/** Runs `usesOnlyDeclaredKeys` with the real command table and caches. */
import { assert } from '../../../lib/base/assert.ts';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { CommandIndex } from '../../../lib/commands/core/command.ts';
import { Statistics } from '../../../lib/commands/diagnostics/statistics.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import { FunctionCache } from '../../../lib/commands/script-cache/function-cache.ts';
import { ScriptCache } from '../../../lib/commands/script-cache/script-cache.ts';
import { usesOnlyDeclaredKeys } from '../../../lib/commands/scripting/declared-keys.ts';

export class ScriptAnalyzer {
  readonly scripts = new ScriptCache();
  readonly functions = new FunctionCache({ atStart: [], save: noop });
  readonly commands: CommandIndex;

  constructor(renames?: ReadonlyMap<string, string>) {
    this.commands = new CommandIndex(commandTable, new Statistics(), renames);
  }

  check(...request: readonly (string | Buffer)[]): boolean {
    const args = request.map((word) => Buffer.from(word));
    const entry = this.commands.find(args);
    assert(entry !== undefined, 'the request names a known command');
    return usesOnlyDeclaredKeys(this, entry, args);
  }

  /** Caches the source and checks an EVAL of it. */
  accepts(source: string | Buffer): boolean {
    this.scripts.addForwarded(Buffer.from(source));
    return this.check('EVAL', source);
  }
}

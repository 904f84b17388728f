/** Implements EVAL scripts. The interface is in `host.ts`. */
import { RedisError } from '../../base/errors.ts';
import { compileLua } from './compiler/compile.ts';
import { createLuaGlobals } from './globals.ts';
import type { Script, ScriptFlag, ScriptReply, ScriptRun } from './host.ts';
import { runLuaChunk, toLuaStrings } from './run.ts';
import { sha1 } from './sha1.ts';
import { parseScriptShebang } from './shebang.ts';
import { LuaSyntaxError } from './syntax/lexer.ts';
import { bytesToLuaString } from './values/latin1.ts';
import { Table } from './values/value.ts';

const globals = createLuaGlobals({ KEYS: new Table(), ARGV: new Table() });

/** Throws a `RedisError` if the source or its shebang is invalid. */
export function compileScript(source: Buffer): Script {
  return new EvalScript(source);
}

class EvalScript implements Script {
  readonly sha1: string;
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  readonly #compiled;

  constructor(source: Buffer) {
    const text = bytesToLuaString(source);
    const { flags, body } = parseScriptShebang(text);
    this.sha1 = sha1(source);
    this.flags = flags;
    try {
      this.#compiled = compileLua(body, '@user_script', globals);
    } catch (error) {
      if (!(error instanceof LuaSyntaxError)) throw error;
      throw new RedisError(`ERR Error compiling script (new function): ${error.message}`);
    }
  }

  run(run: ScriptRun): ScriptReply {
    const keys = Table.fromItems(toLuaStrings(run.keys));
    const argv = Table.fromItems(toLuaStrings(run.argv));
    globals.set('KEYS', keys);
    globals.set('ARGV', argv);
    const { chunk } = this.#compiled;
    return runLuaChunk(chunk, this.sha1, run, () => this.#compiled.main(keys, argv)());
  }
}

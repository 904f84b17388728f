/** Implements EVAL scripts. The interface is in `host.ts`. */
import { RedisError } from '../../base/errors.ts';
import { type CompiledLua, compileLua } from './compiler/compile.ts';
import { createLuaGlobals } from './globals.ts';
import type { ResumableRun, Script, ScriptFlag, ScriptReply, ScriptRun } from './host.ts';
import { ResumableLuaRun, runLuaChunk, toLuaStrings } from './run.ts';
import { sha1 } from './sha1.ts';
import { parseScriptShebang } from './shebang.ts';
import { LuaSyntaxError } from './syntax/lexer.ts';
import { started } from './values/coroutine.ts';
import { bytesToLuaString } from './values/latin1.ts';
import { type LuaFunction, Table } from './values/value.ts';

const globals = createLuaGlobals({ KEYS: new Table(), ARGV: new Table() });

/** Throws a `RedisError` if the source or its shebang is invalid. */
export function compileScript(source: Buffer): Script {
  return new EvalScript(source);
}

class EvalScript implements Script {
  readonly kind = 'script';
  readonly sha1: string;
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  readonly #compiled;
  readonly #body: string;

  constructor(source: Buffer) {
    const text = bytesToLuaString(source);
    const { flags, body } = parseScriptShebang(text);
    this.sha1 = sha1(source);
    this.flags = flags;
    this.#body = body;
    try {
      this.#compiled = compileLua(body, '@user_script', globals);
    } catch (error) {
      if (!(error instanceof LuaSyntaxError)) throw error;
      throw new RedisError(`ERR Error compiling script (new function): ${error.message}`);
    }
  }

  run(run: ScriptRun): ScriptReply {
    const compiled = this.#compiled;
    const main = bindArguments(compiled, run);
    return runLuaChunk(compiled.chunk, this.sha1, run, main);
  }

  startResumable(): ResumableRun {
    const compiled = compileLua(this.#body, '@user_script', globals, { canYield: true });
    return new ResumableLuaRun(compiled.chunk, this.sha1, (run) =>
      started(bindArguments(compiled, run), []),
    );
  }
}

function bindArguments(compiled: CompiledLua, run: ScriptRun): LuaFunction {
  const keys = Table.fromItems(toLuaStrings(run.keys));
  const argv = Table.fromItems(toLuaStrings(run.argv));
  globals.set('KEYS', keys);
  globals.set('ARGV', argv);
  return compiled.main(keys, argv);
}

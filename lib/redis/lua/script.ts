/** Implements EVAL scripts. The interface is in `host.ts`. */
import { RedisError } from '../../base/errors.ts';
import { compile } from './compiler/compile.ts';
import { globalsWith } from './globals.ts';
import type { Script, ScriptFlag, ScriptReply, ScriptRun } from './host.ts';
import { evaluate, fromBytes } from './run.ts';
import { sha1 } from './sha1.ts';
import { scriptShebang } from './shebang.ts';
import { SyntaxFault } from './syntax/lexer.ts';
import { textFrom } from './values/latin1.ts';
import { Table } from './values/value.ts';

const globals = globalsWith({ KEYS: new Table(), ARGV: new Table() });

/** Throws a `RedisError` if the source or its shebang is invalid. */
export function compileScript(source: Buffer): Script {
  return new EvalScript(source);
}

class EvalScript implements Script {
  readonly sha1: string;
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  readonly #compiled;

  constructor(source: Buffer) {
    const text = textFrom(source);
    const { flags, body } = scriptShebang(text);
    this.sha1 = sha1(source);
    this.flags = flags;
    try {
      this.#compiled = compile(body, '@user_script', globals);
    } catch (error) {
      if (!(error instanceof SyntaxFault)) throw error;
      throw new RedisError(`ERR Error compiling script (new function): ${error.message}`);
    }
  }

  run(run: ScriptRun): ScriptReply {
    const keys = Table.filled(fromBytes(run.keys));
    const argv = Table.filled(fromBytes(run.argv));
    globals.set('KEYS', keys);
    globals.set('ARGV', argv);
    const { chunk } = this.#compiled;
    return evaluate(chunk, this.sha1, run, () => this.#compiled.main(keys, argv)());
  }
}

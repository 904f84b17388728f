/**
 * Finds all commands that an EVAL script can call, without running it.
 *
 * The globals are read-only, so a script can reach `redis` and `KEYS` only by name, through `_G` or
 * by loading code. The analysis accepts a few forms that neither modify nor leak these two tables,
 * and gives up on every other use. It visits each node once and does not recurse, because the parser
 * does not limit the depth of chains such as `a.b.c` or `1 + 2 + 3`.
 */
import { RedisError } from '../../base/errors.ts';
import { redisLibrary } from './redis-library.ts';
import { parseScriptShebang } from './shebang.ts';
import {
  type CallNode,
  type Expression,
  isMultiValued,
  type Statement,
  stripParentheses,
  type Variable,
} from './syntax/ast.ts';
import { LuaSyntaxError } from './syntax/lexer.ts';
import { parseLua } from './syntax/parser.ts';
import { bytesToLuaString } from './values/latin1.ts';

/**
 * What is known about a value. A `key` is an item of KEYS or nil, which `redis.call` rejects before
 * it runs the command.
 */
export type StaticValue = { readonly literal: string } | 'key' | 'unknown';

/** One occurrence of `redis.call` or `redis.pcall`. */
export interface CommandCall {
  /** Starts with the command name. */
  readonly args: readonly StaticValue[];
  /** Describes any number of further arguments, if the list ends in a call or `...`. */
  readonly rest: 'key' | 'unknown' | undefined;
}

/** Returns undefined if the script is invalid, or may modify KEYS or call commands indirectly. */
export function findCommandCalls(source: Buffer): readonly CommandCall[] | undefined {
  try {
    const { body } = parseScriptShebang(bytesToLuaString(source));
    return new CallFinder().run(parseLua(body, 'user_script'));
  } catch (error) {
    if (error instanceof LuaSyntaxError || error instanceof RedisError) return undefined;
    throw error;
  }
}

/** Globals that give no access to other globals. */
const harmlessGlobals: ReadonlySet<string> = new Set([
  ...['ARGV', '_VERSION', 'bit', 'cjson', 'cmsgpack', 'math', 'string', 'struct', 'table'],
  ...['assert', 'error', 'ipairs', 'next', 'pairs', 'pcall', 'rawequal', 'rawget', 'select'],
  ...['tonumber', 'tostring', 'type', 'unpack', 'xpcall'],
]);

/** Members of `redis` that run no command: the constants and these functions. */
const harmlessMembers: ReadonlySet<string | undefined> = new Set([
  ...Object.entries(redisLibrary).flatMap(([name, value]) =>
    typeof value === 'function' ? [] : [name],
  ),
  ...['error_reply', 'status_reply', 'sha1hex', 'log', 'setresp', 'set_repl', 'replicate_commands'],
]);

type Node = Expression | Statement;

function isGlobal(node: Expression | undefined, name: string): boolean {
  return node?.kind === 'global' && node.name === name;
}

/** Returns `name` if the expression is `redis.name` or `server.name`. */
function redisMemberOf(node: Expression): string | undefined {
  const isMember =
    node.kind === 'index' && (isGlobal(node.object, 'redis') || isGlobal(node.object, 'server'));
  return isMember && node.key.kind === 'string' ? node.key.value : undefined;
}

/** True for `callee(KEYS, ...)`. */
function isCallOnKeys(node: Expression | undefined, callee: string): boolean {
  return node?.kind === 'call' && isGlobal(node.callee, callee) && isGlobal(node.args[0], 'KEYS');
}

/** True if a `for` loop iterates over exactly `ipairs(KEYS)` or `pairs(KEYS)`. */
function iteratesKeys(values: readonly Expression[]): boolean {
  const [only] = values;
  if (values.length !== 1 || only?.kind !== 'call' || only.args.length !== 1) return false;
  return isCallOnKeys(only, 'ipairs') || isCallOnKeys(only, 'pairs');
}

class CallFinder {
  readonly #calls: CommandCall[] = [];
  /** The values of locals that are never reassigned. */
  readonly #locals = new Map<Variable, StaticValue>();

  run(main: Node): readonly CommandCall[] | undefined {
    // Breadth-first order reaches each declaration before the uses of its variables.
    const queue = [main];
    for (const node of queue) {
      const children = this.#visit(node);
      if (children === undefined) return undefined;
      for (const child of children) if (child !== undefined) queue.push(child);
    }
    return this.#calls;
  }

  /**
   * Returns the children that remain to be checked, or undefined to give up. The accepted forms omit
   * their reference to `redis` or `KEYS`, so any reference that is visited is rejected.
   */
  #visit(node: Node): readonly (Node | undefined)[] | undefined {
    switch (node.kind) {
      case 'nil':
      case 'true':
      case 'false':
      case 'rest':
      case 'number':
      case 'string':
      case 'local':
      case 'break':
        return [];
      case 'global':
        return harmlessGlobals.has(node.name) ? [] : undefined;
      case 'index':
        return isGlobal(node.object, 'KEYS') || harmlessMembers.has(redisMemberOf(node))
          ? [node.key]
          : [node.object, node.key];
      case 'call':
        return this.#visitCall(node);
      case 'method':
        return [node.object, ...node.args];
      case 'unary':
        return node.operator === '#' && isGlobal(node.operand, 'KEYS') ? [] : [node.operand];
      case 'not':
      case 'one':
        return [node.operand];
      case 'binary':
      case 'and':
      case 'or':
        return [node.left, node.right];
      case 'table':
        return node.items.flatMap(({ key, value }) => [key, value]);
      case 'function':
      case 'do':
        return node.body;
      case 'expression':
        return [node.call];
      case 'locals':
        for (const [at, value] of node.values.entries())
          this.#bind(node.variables[at], this.#valueOf(value));
        return node.values;
      case 'local function':
        return [node.value];
      case 'assign':
        if (node.targets.some(({ kind }) => kind === 'global')) return undefined;
        return [
          ...node.targets.flatMap((to) => (to.kind === 'index' ? [to.object, to.key] : [])),
          ...node.values,
        ];
      case 'if':
        return [
          ...node.branches.flatMap(({ test, body }) => [test, ...body]),
          ...(node.otherwise ?? []),
        ];
      case 'while':
      case 'repeat':
        return [...node.body, node.test];
      case 'for':
        return [node.from, node.to, node.by, ...node.body];
      case 'for in':
        if (!iteratesKeys(node.values)) return [...node.values, ...node.body];
        this.#bind(node.variables[1], 'key');
        return node.body;
      case 'return':
        return node.values;
    }
  }

  #visitCall(node: CallNode): readonly Node[] {
    const { callee, args } = node;
    if (isCallOnKeys(node, 'unpack')) return args.slice(1);
    const member = redisMemberOf(callee);
    if (member !== 'call' && member !== 'pcall') return [callee, ...args];
    const values = args.map((value) => this.#valueOf(value));
    const last = args.at(-1);
    if (isMultiValued(last)) {
      const rest = isCallOnKeys(last, 'unpack') ? 'key' : 'unknown';
      this.#calls.push({ args: values.slice(0, -1), rest });
    } else this.#calls.push({ args: values, rest: undefined });
    return args;
  }

  #bind(variable: Variable | undefined, value: StaticValue): void {
    if (variable?.isAssigned === false) this.#locals.set(variable, value);
  }

  #valueOf(expression: Expression): StaticValue {
    const node = stripParentheses(expression);
    if (node.kind === 'string' || node.kind === 'number') return { literal: String(node.value) };
    if (node.kind === 'local') return this.#locals.get(node.variable) ?? 'unknown';
    return node.kind === 'index' && isGlobal(node.object, 'KEYS') ? 'key' : 'unknown';
  }
}

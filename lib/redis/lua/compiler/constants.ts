/**
 * Scripts cannot change globals, nor the tables of the libraries. So `string.format` is looked up
 * once, when a script is compiled.
 */
import type { Expression } from '../syntax/tree.ts';
import type { LuaFunction, Value } from '../values/value.ts';
import { Table } from '../values/value.ts';

/** Functions of libraries that always return one value, so that it need not be checked. */
const singles = new WeakSet<LuaFunction>();

/** Says so of a function, or of all functions of a library. */
export function single<T extends { readonly [name: string]: Value }>(library: T): T {
  for (const value of Object.values(library)) if (typeof value === 'function') singles.add(value);
  return library;
}

export interface Constant {
  /** Its name in compiled code. */
  readonly name: string;
  readonly value: Value;
}

/** KEYS and ARGV, which are different in every run, under their names in compiled code. */
const inputs: ReadonlyMap<string, string> = new Map([
  ['KEYS', 'K'],
  ['ARGV', 'A'],
]);

export class Constants {
  /** What the code sees that is being written. */
  globals: Table;
  readonly #found = new Map<Value, Constant>();
  readonly #direct = new Set<string>();

  constructor(globals: Table) {
    this.globals = globals;
  }

  get values(): readonly Value[] {
    return [...this.#found.keys()];
  }

  get names(): string {
    return Array.from(this.#found.values(), ({ name }) => name).join();
  }

  /** undefined: it is no constant, or there is no such global. */
  of(expression: Expression): Constant | undefined {
    const value = this.#valueOf(expression);
    return value === undefined ? undefined : this.keep(value);
  }

  isSingle(expression: Expression): boolean {
    const value = this.#valueOf(expression);
    return typeof value === 'function' && singles.has(value);
  }

  /** Gives a value a name in the code. */
  keep(value: Value): Constant {
    const known = this.#found.get(value);
    if (known !== undefined) return known;
    const constant = { name: `g${this.#found.size}`, value };
    this.#found.set(value, constant);
    if (typeof value === 'function' && value.pausing === undefined) this.#direct.add(constant.name);
    return constant;
  }

  /** Whether this name in the code is a function that cannot pause. */
  runsThrough(name: string): boolean {
    return this.#direct.has(name);
  }

  /** undefined: it is no input, or there are none. */
  inputOf(expression: Expression): string | undefined {
    if (expression.kind !== 'global' || this.globals.field(expression.name) === undefined) {
      return undefined;
    }
    return inputs.get(expression.name);
  }

  #valueOf(expression: Expression): Value {
    if (expression.kind === 'global') {
      return inputs.has(expression.name) ? undefined : this.globals.field(expression.name);
    }
    if (expression.kind !== 'index' || expression.object.kind !== 'global') return undefined;
    const library = this.globals.field(expression.object.name);
    const { key } = expression;
    const isFixed = library instanceof Table && library.sealed && library !== this.globals;
    return isFixed && key.kind === 'string' ? library.field(key.value) : undefined;
  }
}

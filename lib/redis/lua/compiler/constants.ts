/**
 * Resolves globals at compile time. Scripts cannot modify globals or library tables, so a name such
 * as `string.format` is looked up only once.
 */
import type { Expression } from '../syntax/ast.ts';
import type { LuaFunction, LuaValue } from '../values/value.ts';
import { Table } from '../values/value.ts';

/**
 * Library functions that always return exactly one value, so generated code can skip the check for
 * multiple results.
 */
const singleResultFunctions = new WeakSet<LuaFunction>();

/** Marks every function in `library` as returning exactly one value. */
export function markSingleResult<T extends { readonly [name: string]: LuaValue }>(library: T): T {
  for (const value of Object.values(library))
    if (typeof value === 'function') singleResultFunctions.add(value);
  return library;
}

export interface Constant {
  /** The constant's identifier in generated code. */
  readonly name: string;
  readonly value: LuaValue;
}

/** The generated identifiers for KEYS and ARGV, which change on every run. */
const inputs: ReadonlyMap<string, string> = new Map([
  ['KEYS', 'K'],
  ['ARGV', 'A'],
]);

export class ConstantPool {
  /** The globals visible to the code currently being generated. */
  globals: Table;
  readonly #byValue = new Map<LuaValue, Constant>();
  readonly #nonYielding = new Set<string>();

  constructor(globals: Table) {
    this.globals = globals;
  }

  get values(): readonly LuaValue[] {
    return [...this.#byValue.keys()];
  }

  get names(): string {
    return Array.from(this.#byValue.values(), ({ name }) => name).join();
  }

  /**
   * Returns the constant that `expression` refers to, or undefined if it is not constant or the
   * global does not exist.
   */
  resolve(expression: Expression): Constant | undefined {
    const value = this.#valueOf(expression);
    return value === undefined ? undefined : this.intern(value);
  }

  isSingleResult(expression: Expression): boolean {
    const value = this.#valueOf(expression);
    return typeof value === 'function' && singleResultFunctions.has(value);
  }

  /** Registers a value as a constant and assigns it an identifier in the generated code. */
  intern(value: LuaValue): Constant {
    const existing = this.#byValue.get(value);
    if (existing !== undefined) return existing;
    const constant = { name: `g${this.#byValue.size}`, value };
    this.#byValue.set(value, constant);
    if (typeof value === 'function' && value.generator === undefined)
      this.#nonYielding.add(constant.name);
    return constant;
  }

  /** True if this generated identifier refers to a function that never yields. */
  neverYields(name: string): boolean {
    return this.#nonYielding.has(name);
  }

  /**
   * Returns the generated identifier for KEYS or ARGV. Returns undefined for other expressions, or
   * if these globals do not exist.
   */
  inputOf(expression: Expression): string | undefined {
    if (expression.kind !== 'global' || this.globals.field(expression.name) === undefined) {
      return undefined;
    }
    return inputs.get(expression.name);
  }

  #valueOf(expression: Expression): LuaValue {
    if (expression.kind === 'global') {
      return inputs.has(expression.name) ? undefined : this.globals.field(expression.name);
    }
    if (expression.kind !== 'index' || expression.object.kind !== 'global') return undefined;
    const library = this.globals.field(expression.object.name);
    const { key } = expression;
    const isFixed = library instanceof Table && library.isReadOnly && library !== this.globals;
    return isFixed && key.kind === 'string' ? library.field(key.value) : undefined;
  }
}

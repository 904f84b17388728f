/**
 * Generates JavaScript for Lua expressions. The output contains only generated names, numbers and
 * escaped strings: `v1` is a local, `t1` a temporary, `g1` a constant, `K` and `A` are KEYS and
 * ARGV, and `rest` is the vararg array.
 */
import {
  type Binary,
  type Call,
  type Choice,
  type Expression,
  type FunctionNode,
  type Index,
  inner,
  isOpen,
  type MethodCall,
  type TableNode,
  type Unary,
} from '../syntax/tree.ts';
import type { Constants } from './constants.ts';
import { isPlain, labelOf, numeral, quoted, typeOf } from './facts.ts';
import type { Placement } from './placement.ts';

/**
 * Maps each Lua operator to its JavaScript equivalent for numbers, if any, and to the runtime
 * function for all other types.
 */
const operators: ReadonlyMap<string, readonly [fast: string, any: string]> = new Map([
  ['+', ['+', 'add']],
  ['-', ['-', 'subtract']],
  ['*', ['*', 'multiply']],
  ['/', ['/', 'divide']],
  ['%', ['', 'remainder']],
  ['^', ['', 'raise']],
  ['<', ['<', 'lessThan']],
  ['<=', ['<=', 'lessOrEqual']],
  ['>', ['>', 'greaterThan']],
  ['>=', ['>=', 'greaterOrEqual']],
]);

export abstract class ExpressionEmitter {
  protected readonly constants: Constants;
  protected readonly placement: Placement;
  protected abstract readonly owner: FunctionNode;
  /** Current and peak number of temporaries in the function being generated. */
  protected held = 0;
  protected heldMost = 0;
  /** Largest argument count of any call in the function being generated. */
  protected argsMost = 0;
  /** The first zero literal (0 or -0) in the function being generated. */
  protected zero: number | undefined;

  /** True if the code may run in a coroutine, so its functions and calls must be able to yield. */
  protected readonly pauses: boolean;

  constructor(constants: Constants, placement: Placement, pauses: boolean) {
    this.pauses = pauses;
    this.constants = constants;
    this.placement = placement;
  }

  protected abstract functionText(node: FunctionNode): string;

  /** Generates code that evaluates to exactly one value. */
  value(expression: Expression): string {
    switch (expression.kind) {
      case 'nil':
        return 'undefined';
      case 'true':
      case 'false':
        return expression.kind;
      case 'number':
        return numeral(this.#asStored(expression.value));
      case 'string':
        return quoted(expression.value);
      case 'rest':
        return 'rest[0]';
      case 'one':
        return this.value(expression.operand);
      case 'local':
        return `v${expression.variable.id}`;
      case 'global':
      case 'index':
        return this.#read(expression);
      case 'call':
      case 'method':
        return this.#isSingle(expression)
          ? this.call(expression)
          : `first(${this.call(expression)})`;
      case 'not':
        return `!${this.test(expression.operand)}`;
      case 'and':
      case 'or':
        return this.#choice(expression);
      case 'unary':
        return this.#unary(expression);
      case 'binary':
        return this.#binary(expression);
      case 'table':
        return this.#table(expression);
      case 'function':
        return this.functionText(expression);
    }
  }

  /**
   * Lua deduplicates a function's constants and considers -0 equal to 0, so the first zero literal
   * wins.
   */
  #asStored(value: number): number {
    if (value !== 0) return value;
    this.zero ??= value;
    return this.zero;
  }

  /** Generates a truthiness test: the value is neither nil nor false. */
  test(expression: Expression): string {
    if (expression.kind === 'one' && !isOpen(expression.operand)) {
      return this.test(expression.operand);
    }
    if (expression.kind === 'and' || expression.kind === 'or') {
      const operator = expression.kind === 'and' ? '&&' : '||';
      return `(${this.test(expression.left)}${operator}${this.test(expression.right)})`;
    }
    if (typeOf(expression) === 'boolean') return this.value(expression);
    return this.holding([expression], ([value]) => `${value}!==undefined&&${value}!==false`);
  }

  /** Generates code for all values of a call or vararg expression, as `Results`. */
  protected results(expression: Expression): string {
    if (expression.kind === 'call' || expression.kind === 'method') return this.call(expression);
    return expression.kind === 'rest' ? 'rest' : this.value(expression);
  }

  /**
   * True if the expression may produce multiple values. Excludes library functions known to return
   * exactly one.
   */
  protected isOpen(expression: Expression | undefined): expression is Expression {
    return expression !== undefined && isOpen(expression) && !this.#isSingle(expression);
  }

  protected list(expressions: readonly Expression[]): string {
    return expressions.map((expression) => this.value(expression)).join();
  }

  /**
   * Returns a marker that records an operation's source line and operand names for error messages.
   */
  protected at(line: number, ...operands: readonly Expression[]): string {
    const names = operands.map((operand) => labelOf(operand, this.owner));
    return this.placement.site({ line, names });
  }

  /**
   * Evaluates expressions that are unsafe to duplicate into temporaries, left to right, and passes
   * their names to `write`.
   */
  protected holding(
    expressions: readonly Expression[],
    write: (values: readonly string[]) => string,
    mayStay = isPlain,
  ): string {
    const setup: string[] = [];
    const held = this.held;
    const values = expressions.map((expression) => {
      const text = this.value(expression);
      if (mayStay(expression)) return text;
      this.held += 1;
      this.heldMost = Math.max(this.heldMost, this.held);
      setup.push(`t${this.held}=${text}`);
      return `t${this.held}`;
    });
    const text = write(values);
    this.held = held;
    return `(${[...setup, text].join()})`;
  }

  /**
   * True for a local of the current function. Lua reads such a local only after evaluating the
   * other operands.
   */
  protected isLate(expression: Expression): boolean {
    return expression.kind === 'local' && expression.variable.owner === this.owner;
  }

  /**
   * Evaluates operands left to right but reads locals last, as Lua does, because other operands may
   * assign to them.
   */
  protected operands(
    expressions: readonly Expression[],
    write: (values: readonly string[]) => string,
  ): string {
    const last = expressions.findLastIndex((expression) => !isPlain(expression));
    const mayChange = expressions
      .slice(0, Math.max(last, 0))
      .some((one) => one.kind === 'local' && one.variable.isSet && this.isLate(one));
    if (!mayChange) return write(expressions.map((expression) => this.value(expression)));
    return this.holding(expressions, write, (one) => one.kind === 'number' || this.isLate(one));
  }

  #read(expression: Extract<Expression, { kind: 'global' | 'index' }>): string {
    const known = this.constants.inputOf(expression) ?? this.constants.of(expression)?.name;
    if (known !== undefined) return known;
    if (expression.kind === 'index') return this.#indexed(expression);
    const globals = this.constants.keep(this.constants.globals).name;
    return `${this.at(expression.line)}field(${globals},${quoted(expression.name)})`;
  }

  #indexed({ object, key, line }: Index): string {
    const place = this.at(line, object);
    const name = key.kind === 'string' ? 'field' : 'index';
    return this.operands([object, key], (values) => `${place}${name}(${values.join()})`);
  }

  #choice({ kind, left, right }: Choice): string {
    const [first, second] = kind === 'and' ? ['===', '||'] : ['!==', '&&'];
    return this.holding(
      [left],
      ([value]) =>
        `${value}${first}undefined${second}${value}${first}false?${value}:${this.value(right)}`,
    );
  }

  #unary({ operator, operand, line }: Unary): string {
    const place = this.at(line, operand);
    return `${place}${operator === '#' ? 'lengthOf' : 'negate'}(${this.value(operand)})`;
  }

  #binary(expression: Binary): string {
    const { operator, left, right, line } = expression;
    if (operator === '..') return this.#concatenation(expression);
    if (operator === '==' || operator === '~=') {
      const isSimple = typeOf(left) !== 'any' || typeOf(right) !== 'any';
      const not = operator === '==' ? '' : '!';
      return this.operands([left, right], (values) =>
        isSimple
          ? `(${values.join(operator === '==' ? '===' : '!==')})`
          : `${not}${this.at(line)}equal(${values.join()})`,
      );
    }
    const [fast = '', slow = ''] = operators.get(operator) ?? [];
    const any = `${this.at(line, left, right)}${slow}`;
    if (!isPlain(left) || !isPlain(right) || fast === '') {
      return this.operands([left, right], (values) => `${any}(${values.join()})`);
    }
    const [a, b] = [this.value(left), this.value(right)];
    const unknown = [left, right].filter((operand) => typeOf(operand) !== 'number');
    const areNumbers = unknown.map((operand) => `typeof ${this.value(operand)}==='number'`);
    return unknown.length === 0
      ? `(${a}${fast}${b})`
      : `(${areNumbers.join('&&')}?${a}${fast}${b}:${any}(${a},${b}))`;
  }

  /** Compiles a chain such as `a .. b .. c` as a single operation. */
  #concatenation({ left, right, line }: Binary): string {
    const parts = [left];
    let rest = inner(right);
    while (rest.kind === 'binary' && rest.operator === '..') {
      parts.push(rest.left);
      rest = inner(rest.right);
    }
    parts.push(rest);
    const name = parts.length === 2 ? 'concatenate' : 'concatenateAll';
    return `${this.at(line, ...parts)}${name}(${this.list(parts)})`;
  }

  #table({ items, line }: TableNode): string {
    const last = items.at(-1);
    const open = last?.key === undefined && this.isOpen(last?.value) ? last?.value : undefined;
    const closed = open === undefined ? items : items.slice(0, -1);
    const rest = open === undefined ? 'none' : this.results(open);
    if (closed.every(({ key }) => key === undefined)) {
      const list = `[${this.list(closed.map(({ value }) => value))}]`;
      return open === undefined ? `new Table(${list})` : `listOf(${list},${rest})`;
    }
    // Keep the source order, because evaluating one item may affect another.
    const kinds = closed.map(({ key }) => (key === undefined ? 'i' : this.isLate(key) ? 'l' : 'k'));
    const values = closed.flatMap(({ key, value }, at) =>
      key === undefined ? [value] : kinds[at] === 'l' ? [value, key] : [key, value],
    );
    return `${this.at(line)}tableOf("${kinds.join('')}",[${this.list(values)}],${rest})`;
  }

  #isSingle(expression: Expression): boolean {
    return expression.kind === 'call' && this.constants.isSingle(expression.callee);
  }

  /** Generates a call that evaluates to all its return values, as `Results`. */
  protected call(call: Call | MethodCall, isTail = false): string {
    const { args, line } = call;
    const open = this.isOpen(args.at(-1));
    const names = [
      call.kind === 'method' ? `method '${call.name}'` : labelOf(call.callee, this.owner),
    ];
    const count = open ? undefined : args.length;
    const place = this.placement.site({ line, names, call: { args: count, isTail } });
    if (call.kind === 'call') return this.#apply(this.#callee(call.callee), [], args, place);
    return this.holding([call.object], ([object = '']) => {
      const method = `${this.at(line, call.object)}method(${object},${quoted(call.name)})`;
      return this.#apply(method, [object], args, place);
    });
  }

  /**
   * Generates the callee, which ends with an identifier or `)`. V8 reports a different call
   * position for each form.
   */
  #callee(callee: Expression): string {
    const constant = this.constants.of(callee);
    if (typeof constant?.value === 'function') return constant.name;
    if (callee.kind === 'local') {
      const name = this.value(callee);
      return `(typeof ${name}==='function'?${name}:callable(${name}))`;
    }
    return `callable(${this.value(callee)})`;
  }

  #apply(
    callee: string,
    first: readonly string[],
    args: readonly Expression[],
    place: string,
  ): string {
    const last = args.at(-1);
    this.argsMost = Math.max(this.argsMost, args.length);
    const mayPause = this.pauses && !this.constants.runsThrough(callee);
    if (this.isOpen(last)) {
      const head = [...first, ...args.slice(0, -1).map((arg) => this.value(arg))];
      const all = `${callee},[${head.join()}],${this.results(last)}`;
      return mayPause ? `(yield* ${place}startedSpread(${all}))` : `${place}callSpread(${all})`;
    }
    const list = [...first, ...args.map((arg) => this.value(arg))].join();
    if (mayPause) return `(yield* ${place}started(${callee},[${list}]))`;
    return callee.endsWith(')') ? `${callee}${place}(${list})` : `${place}${callee}(${list})`;
  }
}

/**
 * Generates JavaScript for Lua expressions. The output contains only generated names, numbers and
 * escaped strings: `v1` is a local, `t1` a temporary, `g1` a constant, `K` and `A` are KEYS and
 * ARGV, and `rest` is the vararg array.
 */
import {
  type BinaryNode,
  type CallNode,
  type Expression,
  type FunctionNode,
  type IndexNode,
  isMultiValued,
  type LogicalNode,
  type MethodCallNode,
  stripParentheses,
  type TableNode,
  type UnaryNode,
} from '../syntax/ast.ts';
import {
  describeExpression,
  isTrivialExpression,
  jsNumberLiteral,
  jsStringLiteral,
  staticTypeOf,
} from './analysis.ts';
import type { ConstantPool } from './constants.ts';
import type { SourceMarkers } from './source-markers.ts';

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
  protected readonly constants: ConstantPool;
  protected readonly markers: SourceMarkers;
  protected abstract readonly owner: FunctionNode;
  /** Current and peak number of temporaries in the function being generated. */
  protected tempCount = 0;
  protected maxTemps = 0;
  /** Largest argument count of any call in the function being generated. */
  protected maxArgs = 0;
  /** The first zero literal (0 or -0) in the function being generated. */
  protected zero: number | undefined;

  /** True if the code may run in a coroutine, so its functions and calls must be able to yield. */
  protected readonly canYield: boolean;

  constructor(constants: ConstantPool, markers: SourceMarkers, canYield: boolean) {
    this.canYield = canYield;
    this.constants = constants;
    this.markers = markers;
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
        return jsNumberLiteral(this.#canonicalZero(expression.value));
      case 'string':
        return jsStringLiteral(expression.value);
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
        return this.#isSingleResult(expression)
          ? this.call(expression)
          : `first(${this.call(expression)})`;
      case 'not':
        return `!${this.test(expression.operand)}`;
      case 'and':
      case 'or':
        return this.#logical(expression);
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
  #canonicalZero(value: number): number {
    if (value !== 0) return value;
    this.zero ??= value;
    return this.zero;
  }

  /** Generates a truthiness test: the value is neither nil nor false. */
  test(expression: Expression): string {
    if (expression.kind === 'one' && !isMultiValued(expression.operand)) {
      return this.test(expression.operand);
    }
    if (expression.kind === 'and' || expression.kind === 'or') {
      const operator = expression.kind === 'and' ? '&&' : '||';
      return `(${this.test(expression.left)}${operator}${this.test(expression.right)})`;
    }
    if (staticTypeOf(expression) === 'boolean') return this.value(expression);
    return this.withTemporaries(
      [expression],
      ([value]) => `${value}!==undefined&&${value}!==false`,
    );
  }

  /** Generates code for all values of a call or vararg expression, as `LuaResults`. */
  protected results(expression: Expression): string {
    if (expression.kind === 'call' || expression.kind === 'method') return this.call(expression);
    return expression.kind === 'rest' ? 'rest' : this.value(expression);
  }

  /**
   * True if the expression may produce multiple values. Excludes library functions known to return
   * exactly one.
   */
  protected mayReturnMany(expression: Expression | undefined): expression is Expression {
    return (
      expression !== undefined && isMultiValued(expression) && !this.#isSingleResult(expression)
    );
  }

  protected list(expressions: readonly Expression[]): string {
    return expressions.map((expression) => this.value(expression)).join();
  }

  /**
   * Returns a marker that records an operation's source line and operand names for error messages.
   */
  protected at(line: number, ...operands: readonly Expression[]): string {
    const names = operands.map((operand) => describeExpression(operand, this.owner));
    return this.markers.site({ line, names });
  }

  /**
   * Evaluates expressions that are unsafe to duplicate into temporaries, left to right, and passes
   * their names to `write`.
   */
  protected withTemporaries(
    expressions: readonly Expression[],
    write: (values: readonly string[]) => string,
    canInline = isTrivialExpression,
  ): string {
    const setup: string[] = [];
    const tempCount = this.tempCount;
    const values = expressions.map((expression) => {
      const text = this.value(expression);
      if (canInline(expression)) return text;
      this.tempCount += 1;
      this.maxTemps = Math.max(this.maxTemps, this.tempCount);
      setup.push(`t${this.tempCount}=${text}`);
      return `t${this.tempCount}`;
    });
    const text = write(values);
    this.tempCount = tempCount;
    return `(${[...setup, text].join()})`;
  }

  /**
   * True for a local of the current function. Lua reads such a local only after evaluating the
   * other operands.
   */
  protected isReadLate(expression: Expression): boolean {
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
    const last = expressions.findLastIndex((expression) => !isTrivialExpression(expression));
    const mayChange = expressions
      .slice(0, Math.max(last, 0))
      .some((one) => one.kind === 'local' && one.variable.isAssigned && this.isReadLate(one));
    if (!mayChange) return write(expressions.map((expression) => this.value(expression)));
    return this.withTemporaries(
      expressions,
      write,
      (one) => one.kind === 'number' || this.isReadLate(one),
    );
  }

  #read(expression: Extract<Expression, { kind: 'global' | 'index' }>): string {
    const known = this.constants.inputOf(expression) ?? this.constants.resolve(expression)?.name;
    if (known !== undefined) return known;
    if (expression.kind === 'index') return this.#indexed(expression);
    const globals = this.constants.intern(this.constants.globals).name;
    return `${this.at(expression.line)}field(${globals},${jsStringLiteral(expression.name)})`;
  }

  #indexed({ object, key, line }: IndexNode): string {
    const marker = this.at(line, object);
    const name = key.kind === 'string' ? 'field' : 'index';
    return this.operands([object, key], (values) => `${marker}${name}(${values.join()})`);
  }

  #logical({ kind, left, right }: LogicalNode): string {
    const [first, second] = kind === 'and' ? ['===', '||'] : ['!==', '&&'];
    return this.withTemporaries(
      [left],
      ([value]) =>
        `${value}${first}undefined${second}${value}${first}false?${value}:${this.value(right)}`,
    );
  }

  #unary({ operator, operand, line }: UnaryNode): string {
    const marker = this.at(line, operand);
    return `${marker}${operator === '#' ? 'lengthOf' : 'negate'}(${this.value(operand)})`;
  }

  #binary(expression: BinaryNode): string {
    const { operator, left, right, line } = expression;
    if (operator === '..') return this.#concatenation(expression);
    if (operator === '==' || operator === '~=') {
      const isSimple = staticTypeOf(left) !== 'any' || staticTypeOf(right) !== 'any';
      const not = operator === '==' ? '' : '!';
      return this.operands([left, right], (values) =>
        isSimple
          ? `(${values.join(operator === '==' ? '===' : '!==')})`
          : `${not}${this.at(line)}equal(${values.join()})`,
      );
    }
    const [fast = '', slow = ''] = operators.get(operator) ?? [];
    const any = `${this.at(line, left, right)}${slow}`;
    if (!isTrivialExpression(left) || !isTrivialExpression(right) || fast === '') {
      return this.operands([left, right], (values) => `${any}(${values.join()})`);
    }
    const [a, b] = [this.value(left), this.value(right)];
    const unknown = [left, right].filter((operand) => staticTypeOf(operand) !== 'number');
    const areNumbers = unknown.map((operand) => `typeof ${this.value(operand)}==='number'`);
    return unknown.length === 0
      ? `(${a}${fast}${b})`
      : `(${areNumbers.join('&&')}?${a}${fast}${b}:${any}(${a},${b}))`;
  }

  /** Compiles a chain such as `a .. b .. c` as a single operation. */
  #concatenation({ left, right, line }: BinaryNode): string {
    const parts = [left];
    let rest = stripParentheses(right);
    while (rest.kind === 'binary' && rest.operator === '..') {
      parts.push(rest.left);
      rest = stripParentheses(rest.right);
    }
    parts.push(rest);
    const name = parts.length === 2 ? 'concatenate' : 'concatenateAll';
    return `${this.at(line, ...parts)}${name}(${this.list(parts)})`;
  }

  #table({ items, line }: TableNode): string {
    const last = items.at(-1);
    const open =
      last?.key === undefined && this.mayReturnMany(last?.value) ? last?.value : undefined;
    const closed = open === undefined ? items : items.slice(0, -1);
    const rest = open === undefined ? 'none' : this.results(open);
    if (closed.every(({ key }) => key === undefined)) {
      const list = `[${this.list(closed.map(({ value }) => value))}]`;
      return open === undefined ? `new Table(${list})` : `listOf(${list},${rest})`;
    }
    // Keep the source order, because evaluating one item may affect another.
    const kinds = closed.map(({ key }) =>
      key === undefined ? 'i' : this.isReadLate(key) ? 'l' : 'k',
    );
    const values = closed.flatMap(({ key, value }, at) =>
      key === undefined ? [value] : kinds[at] === 'l' ? [value, key] : [key, value],
    );
    return `${this.at(line)}tableOf("${kinds.join('')}",[${this.list(values)}],${rest})`;
  }

  #isSingleResult(expression: Expression): boolean {
    return expression.kind === 'call' && this.constants.isSingleResult(expression.callee);
  }

  /** Generates a call that evaluates to all its return values, as `LuaResults`. */
  protected call(call: CallNode | MethodCallNode, isTail = false): string {
    const { args, line } = call;
    const open = this.mayReturnMany(args.at(-1));
    const names = [
      call.kind === 'method'
        ? `method '${call.name}'`
        : describeExpression(call.callee, this.owner),
    ];
    const count = open ? undefined : args.length;
    const marker = this.markers.site({ line, names, call: { args: count, isTail } });
    if (call.kind === 'call') return this.#apply(this.#callee(call.callee), [], args, marker);
    return this.withTemporaries([call.object], ([object = '']) => {
      const method = `${this.at(line, call.object)}method(${object},${jsStringLiteral(call.name)})`;
      return this.#apply(method, [object], args, marker);
    });
  }

  /**
   * Generates the callee, which ends with an identifier or `)`. V8 reports a different call
   * position for each form.
   */
  #callee(callee: Expression): string {
    const constant = this.constants.resolve(callee);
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
    marker: string,
  ): string {
    const last = args.at(-1);
    this.maxArgs = Math.max(this.maxArgs, args.length);
    const mayYield = this.canYield && !this.constants.neverYields(callee);
    if (this.mayReturnMany(last)) {
      const head = [...first, ...args.slice(0, -1).map((arg) => this.value(arg))];
      const all = `${callee},[${head.join()}],${this.results(last)}`;
      return mayYield ? `(yield* ${marker}startedSpread(${all}))` : `${marker}callSpread(${all})`;
    }
    const list = [...first, ...args.map((arg) => this.value(arg))].join();
    if (mayYield) return `(yield* ${marker}started(${callee},[${list}]))`;
    return callee.endsWith(')') ? `${callee}${marker}(${list})` : `${marker}${callee}(${list})`;
  }
}

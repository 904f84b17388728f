/** Generates JavaScript for Lua statements and functions. */
import type {
  AssignmentTarget,
  Expression,
  FunctionNode,
  IndexNode,
  Statement,
  Variable,
} from '../syntax/ast.ts';
import { isMultiValued } from '../syntax/ast.ts';
import type { Table } from '../values/value.ts';
import { describeExpression, jsStringLiteral, staticTypeOf } from './analysis.ts';
import type { ConstantPool } from './constants.ts';
import { ExpressionEmitter } from './expressions.ts';
import type { SourceMarkers } from './source-markers.ts';

const takeFuel = 'if(--m.fuel<0)refuel();';
const suspendIfWanted = 'if(m.wantsSuspension&&m.mayPause&&!m.coroutine)yield;';
/** Fixed stack cost of a function call, in words. */
const wordsPerFunction = 24;
/** Fixed stack cost of a function compiled as a generator, including the frames that drive it. */
const wordsPerGenerator = 48;

type Of<Kind extends Statement['kind']> = Extract<Statement, { kind: Kind }>;

export interface EmitterContext {
  readonly constants: ConstantPool;
  readonly markers: SourceMarkers;
  /** The globals visible to functions nested in the top-level code. */
  readonly globals: Table;
  /** True if functions must be able to yield; see `ExpressionEmitter`. */
  readonly canYield: boolean;
}

export class StatementEmitter extends ExpressionEmitter {
  /** The code that begins each function and each iteration of a loop. */
  readonly #checkpoint: string;
  readonly #main: FunctionNode;
  readonly #globals: Table;
  protected owner: FunctionNode;
  /**
   * Generated expression for the current function's stack cost in words. Undefined for a leaf
   * function, which is not counted.
   */
  #stackWords: string | undefined;
  #nameCount = 0;

  constructor(main: FunctionNode, { constants, markers, globals, canYield }: EmitterContext) {
    super(constants, markers, canYield);
    this.#checkpoint = canYield ? takeFuel + suspendIfWanted : takeFuel;
    this.#main = main;
    this.owner = main;
    this.#globals = globals;
  }

  functionText(node: FunctionNode): string {
    const outer = this.#state;
    const { globals } = this.constants;
    if (node !== this.#main) this.constants.globals = this.#globals;
    const words = this.markers.numberPlaceholder();
    const takesRest = node.usesRest || node.arg?.isUsed === true;
    this.owner = node;
    this.tempCount = 0;
    this.maxTemps = 0;
    this.maxArgs = 0;
    this.zero = undefined;
    this.#stackWords = node.hasCalls ? words.text + (takesRest ? '+rest.length' : '') : undefined;
    const body = this.#block(node.body) + (endsInReturn(node.body) ? '' : this.#return('none'));
    const own = this.canYield ? wordsPerGenerator : wordsPerFunction;
    words.set(own + node.locals + this.maxTemps + 2 * this.maxArgs);
    const names = Array.from({ length: this.maxTemps }, (_, at) => `t${at + 1}`);
    const parameters = node.parameters.map(({ id }) => `v${id}`);
    const head = [
      this.#stackWords === undefined
        ? ''
        : `${this.#checkpoint}if((m.depth+=${this.#stackWords})>depthMax)${this.at(node.line)}overflow();`,
      `let ${['r', ...names].join()};`,
      node.arg?.isUsed ? `let v${node.arg.id}${node.usesRest ? '' : '=argOf(rest)'};` : '',
    ].join('');
    this.constants.globals = globals;
    this.#state = outer;
    const list = [...parameters, ...(takesRest ? ['...rest'] : [])].join();
    const text = `(${list}){${head}${body}}`;
    return this.canYield ? `(wrapGenerator(function*${text}))` : `(function${text})`;
  }

  /** Per-function emitter state, saved and restored around nested functions. */
  get #state() {
    const { owner, tempCount, maxTemps, maxArgs, zero } = this;
    return { owner, held: tempCount, maxTemps, maxArgs, zero, words: this.#stackWords };
  }

  set #state({ owner, held, maxTemps, maxArgs, zero, words }) {
    this.owner = owner;
    this.tempCount = held;
    this.maxTemps = maxTemps;
    this.maxArgs = maxArgs;
    this.zero = zero;
    this.#stackWords = words;
  }

  #return(results: string): string {
    if (this.#stackWords === undefined) return `return(${results});`;
    return `r=${results};m.depth-=${this.#stackWords};return r;`;
  }

  #block(body: readonly Statement[]): string {
    return body.map((statement) => this.#statement(statement)).join('');
  }

  #statement(statement: Statement): string {
    switch (statement.kind) {
      case 'expression':
        return `${this.call(statement.call)};`;
      case 'locals':
        return this.#locals(statement);
      case 'local function':
        return `let v${statement.variable.id}=${this.functionText(statement.value)};`;
      case 'assign':
        return this.#assign(statement);
      case 'if':
        return this.#if(statement);
      case 'while':
        return `while(${this.test(statement.test)}){${this.#checkpoint}${this.#block(statement.body)}}`;
      case 'repeat': {
        const body = this.#block(statement.body);
        const exitTest = endsInReturn(statement.body)
          ? ''
          : `if(${this.test(statement.test)})break;`;
        return `for(;;){${this.#checkpoint}${body}${exitTest}}`;
      }
      case 'do':
        return `{${this.#block(statement.body)}}`;
      case 'for':
        return this.#for(statement);
      case 'for in':
        return this.#forIn(statement);
      case 'return':
        return this.#return(this.#returned(statement.values));
      case 'break':
        return 'break;';
    }
  }

  #returned(values: readonly Expression[]): string {
    const last = values.at(-1);
    if (last === undefined) return 'none';
    if (values.length === 1) {
      const isCall = last.kind === 'call' || last.kind === 'method';
      return isCall ? this.call(last, true) : this.results(last);
    }
    if (!this.mayReturnMany(last)) return `[${this.list(values)}]`;
    return `[${this.list(values.slice(0, -1))}].concat(${this.results(last)})`;
  }

  /**
   * Adjusts an expression list to at least `count` values. Surplus expressions are kept because
   * they may have side effects.
   */
  #adjustValues(values: readonly Expression[], count: number): { before: string; texts: string[] } {
    const last = values.at(-1);
    if (values.length < count && last !== undefined && isMultiValued(last)) {
      const name = this.#freshName();
      const texts = values.slice(0, -1).map((value) => this.value(value));
      const names = texts.map((_, at) => `${name}_${at}`);
      const before = [...texts.map((text, at) => `${names[at]}=${text}`)];
      before.push(`${name}=all(${this.results(last)})`);
      const rest = Array.from({ length: count - texts.length }, (_, at) => `${name}[${at}]`);
      return { before: `const ${before.join()};`, texts: [...names, ...rest] };
    }
    const texts = values.map((value) => this.value(value));
    while (texts.length < count) texts.push('undefined');
    return { before: '', texts };
  }

  #locals({ variables, values }: Of<'locals'>): string {
    const { before, texts } = this.#adjustValues(values, variables.length);
    const list = variables.map(({ id }, at) => `v${id}=${texts[at]}`);
    const surplus = texts.slice(variables.length).map((text) => `${text};`);
    return `${before}let ${list.join()};${surplus.join('')}`;
  }

  #assign({ targets, values }: Of<'assign'>): string {
    const [target] = targets;
    const [value] = values;
    if (targets.length > 1 || values.length > 1 || !target || !value) {
      return this.#assignAll(targets, values);
    }
    if (target.kind !== 'index') return this.#store(target, this.value(value));
    const { object, key, line } = target;
    const place = `${this.at(line, object)}setIndex`;
    return `${this.operands([object, key, value], (operands) => `${place}(${operands.join()})`)};`;
  }

  /**
   * Generates a multiple assignment: all values are evaluated left to right, then stored right to
   * left.
   */
  #assignAll(targets: readonly AssignmentTarget[], values: readonly Expression[]): string {
    const set = new Set(targets.map((target) => target.kind === 'local' && target.variable));
    const places = targets.map((target) =>
      target.kind === 'index' ? this.#indexTarget(target, set) : target,
    );
    const { before, texts } = this.#adjustValues(values, targets.length);
    const names = texts.map(() => this.#freshName());
    const evaluated = texts.map((text, at) => `const ${names[at]}=${text};`).join('');
    const stores = places.map((place, at) =>
      'text' in place ? `${place.text}${names[at]});` : this.#store(place, names[at] ?? ''),
    );
    const setup = places.map((place) => ('text' in place ? place.before : '')).join('');
    return `{${setup}${before}${evaluated}${stores.reverse().join('')}}`;
  }

  /**
   * Evaluates the target's table and key up front, except for locals that the statement does not
   * assign, which are read late.
   */
  #indexTarget(
    { object, key, line }: IndexNode,
    set: ReadonlySet<Variable | false>,
  ): { before: string; text: string } {
    let before = '';
    const [holder, name] = [object, key].map((part) => {
      const text = this.value(part);
      if (part.kind === 'local' && this.isReadLate(part) && !set.has(part.variable)) return text;
      const held = this.#freshName();
      before += `const ${held}=${text};`;
      return held;
    });
    return { before, text: `${this.at(line, object)}setIndex(${holder},${name},` };
  }

  #store(target: Exclude<AssignmentTarget, IndexNode>, value: string): string {
    if (target.kind === 'local') return `v${target.variable.id}=${value};`;
    const globals = this.constants.intern(this.constants.globals).name;
    return `${this.at(target.line)}setIndex(${globals},${jsStringLiteral(target.name)},${value});`;
  }

  #if({ branches, otherwise }: Of<'if'>): string {
    const texts = branches.map(({ test, body }) => `if(${this.test(test)}){${this.#block(body)}}`);
    return texts.join('else ') + (otherwise ? `else{${this.#block(otherwise)}}` : '');
  }

  /**
   * Generates a numeric `for`. Each iteration gets a fresh loop variable, because the body may
   * assign or capture it.
   */
  #for({ variable, from, to, by, body, line }: Of<'for'>): string {
    const name = this.#freshName();
    const counter = variable.isAssigned ? name : `v${variable.id}`;
    const number = (value: Expression, what: string): string =>
      staticTypeOf(value) === 'number'
        ? this.value(value)
        : `${this.at(line)}loopNumber(${this.value(value)},"${what}")`;
    const step = by === undefined ? 1 : by.kind === 'number' ? by.value : undefined;
    const stride = step === undefined ? `${name}s` : `${step < 0 ? `(${step})` : step}`;
    const start = number(from, 'initial value');
    const isWhole = from.kind === 'number' && Number.isInteger(from.value);
    const head = [
      `${name}f=${start}`,
      `${name}e=${number(to, 'limit')}`,
      ...(step === undefined && by ? [`${name}s=${number(by, 'step')}`] : []),
      `${counter}=${isWhole && step !== undefined ? `${name}f` : `${name}f-${stride}+${stride}`}`,
    ];
    const [up, down] = [`${counter}<=${name}e`, `${counter}>=${name}e`];
    const test = step === undefined ? `(${stride}>0?${up}:${down})` : step > 0 ? up : down;
    const own = variable.isAssigned ? `let v${variable.id}=${counter};` : '';
    const loop = `for(let ${head.join()};${test};${counter}+=${stride})`;
    return `${loop}{${this.#checkpoint}${own}${this.#block(body)}}`;
  }

  #forIn({ variables, values, body, line }: Of<'for in'>): string {
    const steps = this.#freshName();
    const call = { args: 2, isTail: false };
    const next = this.markers.site({ line, names: ["local '(for generator)'"], call });
    const parts = variables.map(({ id }, at) => {
      const value = at === 0 ? 'key' : at === 1 ? 'value' : `values[${at}]`;
      return `v${id}=${steps}.${value}`;
    });
    const head = `const ${steps}=${this.#traversal(values)};${steps}.${next}next();`;
    return `for(${head}){${this.#checkpoint}let ${parts.join()};${this.#block(body)}}`;
  }

  #traversal(values: readonly Expression[]): string {
    const [only] = values;
    if (values.length === 1 && only?.kind === 'call' && only.args.length === 1) {
      const walk = { pairs: 'iteratePairs', ipairs: 'iterateIpairs' }[
        this.#globalName(only.callee)
      ];
      const call = { args: 1, isTail: false };
      const names = [describeExpression(only.callee, this.owner)];
      const place = this.markers.site({ line: only.line, names, call });
      if (walk !== undefined) return `${place}${walk}(${this.list(only.args)})`;
    }
    const last = values.at(-1);
    if (!this.mayReturnMany(last)) return `iterateGeneric(${this.list(values)})`;
    const head = values.slice(0, -1).map((value) => `${this.value(value)},`);
    return `iterateGeneric(${head.join('')}...all(${this.results(last)}))`;
  }

  #globalName(callee: Expression): string {
    return callee.kind === 'global' && this.constants.resolve(callee) ? callee.name : '';
  }

  #freshName(): string {
    this.#nameCount += 1;
    return `n${this.#nameCount}`;
  }
}

function endsInReturn(body: readonly Statement[]): boolean {
  const kind = body.at(-1)?.kind;
  return kind === 'return' || kind === 'break';
}

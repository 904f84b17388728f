/** Parses Lua 5.1 expressions, with the same error messages as the reference parser. */
import { modulo, power } from '../values/operators.ts';
import {
  type BinaryOperator,
  type CallNode,
  type Expression,
  type FunctionNode,
  isMultiValued,
  type MethodCallNode,
  stripParentheses,
  type TableNode,
} from './ast.ts';
import type { Lexer, Token } from './lexer.ts';
import type { Scopes } from './scopes.ts';

/** Left and right precedence of each binary operator. */
const precedence: ReadonlyMap<string, readonly [left: number, right: number]> = new Map<
  string,
  readonly [number, number]
>([
  ['or', [1, 1]],
  ['and', [2, 2]],
  ...['<', '>', '<=', '>=', '~=', '=='].map((operator) => [operator, [3, 3]] as const),
  ['..', [5, 4]],
  ['+', [6, 6]],
  ['-', [6, 6]],
  ['*', [7, 7]],
  ['/', [7, 7]],
  ['%', [7, 7]],
  ['^', [10, 9]],
]);
const unaryPrecedence = 8;
/** Maximum syntactic nesting depth. */
const maxNesting = 200;

export abstract class ExpressionParser {
  readonly #lexer: Lexer;
  protected readonly scopes: Scopes;
  protected token: Token;
  #lookahead: Token | undefined;
  /** The line on which the previous token ended. */
  protected lastLine = 1;
  #levels = 0;

  constructor(lexer: Lexer, scopes: Scopes) {
    this.#lexer = lexer;
    this.scopes = scopes;
    this.token = lexer.next();
  }

  /** Parses a function's parameters and body. `line` is the line of the `function` keyword. */
  protected abstract functionBody(line: number, hasSelf: boolean): FunctionNode;

  protected advance(): Token {
    const { token } = this;
    this.lastLine = token.line;
    this.token = this.#lookahead ?? this.#lexer.next();
    this.#lookahead = undefined;
    return token;
  }

  protected fail(message: string, near: string | undefined = this.token.display): never {
    return this.#lexer.fail(message, near);
  }

  /** Consumes the current token and returns true if it has the given kind. */
  protected take(kind: string): boolean {
    if (this.token.kind !== kind) return false;
    this.advance();
    return true;
  }

  protected expect(kind: string): void {
    if (!this.take(kind)) this.fail(`'${kind}' expected`);
  }

  /** Consumes the token that closes `opening`, or fails. */
  protected expectEnd(kind: string, opening: string, line: number): void {
    if (this.take(kind)) return;
    const isOtherLine = line !== this.token.line;
    this.fail(`'${kind}' expected${isOtherLine ? ` (to close '${opening}' at line ${line})` : ''}`);
  }

  protected name(): string {
    if (this.token.kind !== 'name') this.fail("'<name>' expected");
    return this.advance().text;
  }

  protected nested<T>(parse: () => T): T {
    this.#levels += 1;
    if (this.#levels > maxNesting) this.#lexer.fail('chunk has too many syntax levels');
    const result = parse();
    this.#levels -= 1;
    return result;
  }

  protected expressions(): Expression[] {
    const found = [this.expression()];
    while (this.take(',')) found.push(this.expression());
    return found;
  }

  /** Parses an expression, consuming operators whose precedence exceeds `limit`. */
  protected expression(limit = 0): Expression {
    return this.nested(() => {
      let left = this.#unary() ?? this.#simple();
      for (;;) {
        const operator = this.token.kind;
        const strength = precedence.get(operator);
        if (strength === undefined || strength[0] <= limit) return left;
        this.advance();
        const right = this.expression(strength[1]);
        if (operator === 'and' || operator === 'or') left = logicalNode(operator, left, right);
        else left = this.#binary(operator as BinaryOperator, left, right);
      }
    });
  }

  #binary(operator: BinaryOperator, left: Expression, right: Expression): Expression {
    const [first, second] = [stripParentheses(left), stripParentheses(right)];
    if (first.kind === 'number' && second.kind === 'number') {
      const value = foldConstants(operator, first.value, second.value);
      if (value !== undefined) return { kind: 'number', value };
    }
    return { kind: 'binary', operator, left, right, line: this.lastLine };
  }

  #unary(): Expression | undefined {
    const { kind } = this.token;
    if (kind !== 'not' && kind !== '-' && kind !== '#') return undefined;
    this.advance();
    const operand = stripParentheses(this.expression(unaryPrecedence));
    if (kind === 'not') return { kind, operand };
    if (kind === '-' && operand.kind === 'number') return { ...operand, value: -operand.value };
    return { kind: 'unary', operator: kind, operand, line: this.lastLine };
  }

  #simple(): Expression {
    const { kind, text, value, line } = this.token;
    switch (kind) {
      case 'nil':
      case 'true':
      case 'false':
        this.advance();
        return { kind };
      case 'number':
        this.advance();
        return { kind, value };
      case 'string':
        this.advance();
        return { kind, value: text };
      case '...':
        return this.#rest();
      case '{':
        return this.#table();
      case 'function':
        this.advance();
        return this.functionBody(line, false);
      default:
        return this.suffixed();
    }
  }

  #rest(): Expression {
    const { owner } = this.scopes;
    if (!owner.isVariadic) this.fail("cannot use '...' outside a vararg function");
    owner.usesRest = true;
    this.advance();
    return { kind: 'rest' };
  }

  #table(): TableNode {
    const { line } = this.token;
    const items: { key: Expression | undefined; value: Expression }[] = [];
    this.expect('{');
    while (this.token.kind !== '}') {
      const key = this.#key();
      items.push({ key, value: this.expression() });
      if (!this.take(',') && !this.take(';')) break;
    }
    this.expectEnd('}', '{', line);
    return { kind: 'table', items, line };
  }

  /**
   * Parses `name =` or `[key] =` in a table constructor. Returns undefined for a positional item.
   */
  #key(): Expression | undefined {
    if (this.take('[')) {
      const key = this.expression();
      this.expect(']');
      this.expect('=');
      return key;
    }
    if (this.token.kind !== 'name') return undefined;
    this.#lookahead ??= this.#lexer.next();
    if (this.#lookahead.kind !== '=') return undefined;
    const { text } = this.advance();
    this.advance();
    return { kind: 'string', value: text };
  }

  /** Parses a name or parenthesized expression followed by any index and call suffixes. */
  protected suffixed(): Expression {
    let found = this.#prefix();
    for (;;) {
      const { kind, line } = this.token;
      if (kind === '.') {
        this.advance();
        found = { kind: 'index', object: found, key: { kind: 'string', value: this.name() }, line };
      } else if (kind === '[') {
        this.advance();
        const key = this.expression();
        this.expect(']');
        found = { kind: 'index', object: found, key, line };
      } else if (kind === ':') {
        this.advance();
        const name = this.name();
        found = this.#recordCall({ kind: 'method', object: found, name, args: this.#args(), line });
      } else if (kind === '(' || kind === 'string' || kind === '{') {
        found = this.#recordCall({ kind: 'call', callee: found, args: this.#args(), line });
      } else return found;
    }
  }

  #recordCall<T extends CallNode | MethodCallNode>(call: T): T {
    this.scopes.owner.hasCalls = true;
    return call;
  }

  #prefix(): Expression {
    const { kind, line } = this.token;
    if (this.take('(')) {
      const operand = this.expression();
      this.expectEnd(')', '(', line);
      return { kind: 'one', operand };
    }
    if (kind !== 'name') this.fail('unexpected symbol');
    return this.variable(this.name(), line);
  }

  protected variable(name: string, line: number): Expression {
    const variable = this.scopes.find(name);
    if (variable === undefined) return { kind: 'global', name, line };
    variable.isUsed = true;
    return { kind: 'local', variable };
  }

  #args(): Expression[] {
    const { kind, text, line } = this.token;
    if (kind === 'string') {
      this.advance();
      return [{ kind, value: text }];
    }
    if (kind === '{') return [this.#table()];
    if (kind !== '(') this.fail('function arguments expected');
    if (line !== this.lastLine) {
      this.fail('ambiguous syntax (function call x new statement)');
    }
    this.advance();
    const args = this.token.kind === ')' ? [] : this.expressions();
    this.expectEnd(')', '(', line);
    return args;
  }
}

/**
 * Builds an `and` or `or` node. Like Lua, it drops a constant left operand that can never
 * short-circuit.
 */
function logicalNode(kind: 'and' | 'or', left: Expression, right: Expression): Expression {
  const leftKind = stripParentheses(left).kind;
  const isTrue = leftKind === 'number' || leftKind === 'string' || leftKind === 'true';
  const isFalse = leftKind === 'nil' || leftKind === 'false';
  const canDropLeft = kind === 'and' ? isTrue : isFalse;
  if (!canDropLeft) return { kind, left, right };
  return isMultiValued(right) ? { kind: 'one', operand: right } : right;
}

/**
 * Folds constant arithmetic as Lua does. Returns undefined for division by zero or a NaN result.
 */
function foldConstants(operator: BinaryOperator, left: number, right: number): number | undefined {
  const isDivision = operator === '/' || operator === '%';
  const value = isDivision && right === 0 ? undefined : folds[operator]?.(left, right);
  return Number.isNaN(value) ? undefined : value;
}

const folds: { readonly [operator: string]: (left: number, right: number) => number } = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '%': modulo,
  '^': power,
};

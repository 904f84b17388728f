/** Parses Lua 5.1 statements and chunks. */

import type { AssignmentTarget, Expression, FunctionNode, Statement, Variable } from './ast.ts';
import { ExpressionParser } from './expression-parser.ts';
import { Lexer } from './lexer.ts';
import { Scopes } from './scopes.ts';

const blockTerminators = new Set(['<eof>', 'end', 'else', 'elseif', 'until']);

/** Parses a chunk into its main function. Throws a `LuaSyntaxError` if the source is invalid. */
export function parseLua(source: string, name: string): FunctionNode {
  const main = functionNode(0);
  main.isVariadic = true;
  return new Parser(new Lexer(source, name), new Scopes(main)).chunk();
}

function functionNode(line: number): FunctionNode {
  return {
    kind: 'function',
    line,
    parameters: [],
    body: [],
    isVariadic: false,
    usesRest: false,
    arg: undefined,
    hasCalls: false,
    locals: 0,
  };
}

class Parser extends ExpressionParser {
  /** Number of enclosing loops within the current function. */
  #loopDepth = 0;

  chunk(): FunctionNode {
    const { owner } = this.scopes;
    owner.body.push(...this.#statements());
    if (this.token.kind !== '<eof>') this.fail("'<eof>' expected");
    return owner;
  }

  protected functionBody(line: number, hasSelf: boolean): FunctionNode {
    const node = functionNode(line);
    const outer = this.scopes.owner;
    const loops = this.#loopDepth;
    const mark = this.scopes.enterFunction(node);
    this.#loopDepth = 0;
    if (hasSelf) node.parameters.push(this.#declare('self'));
    this.expect('(');
    this.#parameters(node);
    this.expect(')');
    node.body.push(...this.#statements());
    this.expectEnd('end', 'function', line);
    this.#loopDepth = loops;
    this.scopes.leaveFunction(outer, mark);
    return node;
  }

  #parameters(node: FunctionNode): void {
    if (this.token.kind === ')') return;
    do {
      if (this.take('...')) {
        node.isVariadic = true;
        node.arg = this.#declare('arg');
        return;
      }
      if (this.token.kind !== 'name') this.fail("<name> or '...' expected");
      node.parameters.push(this.#declare(this.name()));
    } while (this.take(','));
  }

  #declare(name: string): Variable {
    const { owner } = this.scopes;
    const label = owner.line === 0 ? 'main function' : `function at line ${owner.line}`;
    return this.scopes.declare(name) ?? this.fail(`${label} has more than 200 local variables`);
  }

  /** Parses a block in a new scope. */
  #block(): Statement[] {
    const mark = this.scopes.enter();
    const body = this.#statements();
    this.scopes.leave(mark);
    return body;
  }

  #loopBody(): Statement[] {
    this.#loopDepth += 1;
    const body = this.#block();
    this.#loopDepth -= 1;
    return body;
  }

  #statements(): Statement[] {
    return this.nested(() => {
      const found: Statement[] = [];
      while (!blockTerminators.has(this.token.kind)) {
        const statement = this.#statement();
        found.push(statement);
        this.take(';');
        if (statement.kind === 'return' || statement.kind === 'break') break;
      }
      return found;
    });
  }

  #statement(): Statement {
    const { kind, line } = this.token;
    switch (kind) {
      case 'if':
        return this.#if(line);
      case 'while':
        return this.#while(line);
      case 'do': {
        this.advance();
        const body = this.#block();
        this.expectEnd('end', 'do', line);
        return { kind, body };
      }
      case 'for':
        return this.#for(line);
      case 'repeat':
        return this.#repeat(line);
      case 'function':
        return this.#function(line);
      case 'local':
        this.advance();
        return this.take('function') ? this.#localFunction(line) : this.#locals();
      case 'return':
        this.advance();
        return { kind, values: this.#returnValues() };
      case 'break':
        this.advance();
        if (this.#loopDepth === 0) this.fail('no loop to break');
        return { kind };
      default:
        return this.#callOrAssignment();
    }
  }

  #if(line: number): Statement {
    const branches: { test: Expression; body: Statement[] }[] = [];
    do {
      this.advance();
      const test = this.expression();
      this.expect('then');
      branches.push({ test, body: this.#block() });
    } while (this.token.kind === 'elseif');
    const otherwise = this.take('else') ? this.#block() : undefined;
    this.expectEnd('end', 'if', line);
    return { kind: 'if', branches, otherwise };
  }

  #while(line: number): Statement {
    this.advance();
    const test = this.expression();
    this.expect('do');
    const body = this.#loopBody();
    this.expectEnd('end', 'while', line);
    return { kind: 'while', test, body };
  }

  /** Parses `repeat ... until`. The body's locals remain in scope for the condition. */
  #repeat(line: number): Statement {
    this.advance();
    const mark = this.scopes.enter();
    this.#loopDepth += 1;
    const body = this.#statements();
    this.#loopDepth -= 1;
    this.expectEnd('until', 'repeat', line);
    const test = this.expression();
    this.scopes.leave(mark);
    return { kind: 'repeat', test, body };
  }

  #for(line: number): Statement {
    this.advance();
    const names = [this.name()];
    if (this.take('=')) return this.#numericFor(names, line);
    while (this.take(',')) names.push(this.name());
    if (names.length === 1 && this.token.kind !== 'in') this.fail("'=' or 'in' expected");
    this.expect('in');
    this.scopes.owner.hasCalls = true;
    const at = this.token.line;
    const values = this.expressions();
    const { variables, body } = this.#forBody(names, line);
    return { kind: 'for in', variables, values, body, line: at };
  }

  #numericFor(names: readonly string[], line: number): Statement {
    const from = this.expression();
    this.expect(',');
    const to = this.expression();
    const by = this.take(',') ? this.expression() : undefined;
    const at = this.lastLine;
    const { variables, body } = this.#forBody(names, line);
    const [variable] = variables;
    if (variable === undefined) throw new Error('numeric for loop has no variable');
    return { kind: 'for', variable, from, to, by, body, line: at };
  }

  #forBody(names: readonly string[], line: number): { variables: Variable[]; body: Statement[] } {
    this.expect('do');
    const mark = this.scopes.enter();
    const variables = names.map((name) => this.#declare(name));
    const body = this.#loopBody();
    this.scopes.leave(mark);
    this.expectEnd('end', 'for', line);
    return { variables, body };
  }

  #function(line: number): Statement {
    this.advance();
    let target = this.variable(this.name(), line);
    let hasSelf = false;
    while (!hasSelf && (this.token.kind === '.' || this.token.kind === ':')) {
      hasSelf = this.advance().kind === ':';
      target = { kind: 'index', object: target, key: { kind: 'string', value: this.name() }, line };
    }
    return {
      kind: 'assign',
      targets: [this.#assignable(target)],
      values: [this.functionBody(line, hasSelf)],
    };
  }

  #localFunction(line: number): Statement {
    const variable = this.#declare(this.name());
    return { kind: 'local function', variable, value: this.functionBody(line, false) };
  }

  #locals(): Statement {
    const names = [this.name()];
    while (this.take(',')) names.push(this.name());
    const values = this.take('=') ? this.expressions() : [];
    return { kind: 'locals', variables: names.map((name) => this.#declare(name)), values };
  }

  #returnValues(): Expression[] {
    const { kind } = this.token;
    return blockTerminators.has(kind) || kind === ';' ? [] : this.expressions();
  }

  #callOrAssignment(): Statement {
    const first = this.suffixed();
    if (first.kind === 'call' || first.kind === 'method')
      return { kind: 'expression', call: first };
    const targets = [this.#assignable(first)];
    while (this.take(',')) targets.push(this.#assignable(this.suffixed()));
    this.expect('=');
    return { kind: 'assign', targets, values: this.expressions() };
  }

  #assignable(target: Expression): AssignmentTarget {
    if (target.kind === 'local') target.variable.isAssigned = true;
    else if (target.kind !== 'global' && target.kind !== 'index') this.fail('syntax error');
    return target;
  }
}

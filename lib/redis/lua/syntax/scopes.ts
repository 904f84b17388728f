/** Tracks lexical scopes during parsing and resolves names to local variables. */
import type { FunctionNode, Variable } from './ast.ts';

interface Scope {
  readonly variable: Variable;
  readonly outer: Scope | undefined;
}

/** A saved scope that `leave` restores. */
export interface ScopeMark {
  readonly scope: Scope | undefined;
  readonly locals: number;
}

/** Lua's limit on local variables per function. */
const maxLocals = 200;

export class Scopes {
  /** The function currently being parsed. */
  owner: FunctionNode;
  #innermost: Scope | undefined;
  #locals = 0;
  #declared = 0;

  constructor(main: FunctionNode) {
    this.owner = main;
  }

  enter(): ScopeMark {
    return { scope: this.#innermost, locals: this.#locals };
  }

  leave({ scope, locals }: ScopeMark): void {
    this.#innermost = scope;
    this.#locals = locals;
  }

  /** Enters a function scope, which has its own count of locals. */
  enterFunction(owner: FunctionNode): ScopeMark {
    const mark = this.enter();
    this.owner = owner;
    this.#locals = 0;
    return mark;
  }

  leaveFunction(outer: FunctionNode, mark: ScopeMark): void {
    this.owner = outer;
    this.leave(mark);
  }

  /** Declares a local. Returns undefined if the function would exceed the limit on locals. */
  declare(name: string): Variable | undefined {
    const { owner } = this;
    this.#locals += 1;
    this.#declared += 1;
    if (this.#locals > maxLocals) return undefined;
    owner.locals = Math.max(owner.locals, this.#locals);
    const variable = { name, id: this.#declared, owner, isAssigned: false, isUsed: false };
    this.#innermost = { variable, outer: this.#innermost };
    return variable;
  }

  find(name: string): Variable | undefined {
    for (let scope = this.#innermost; scope !== undefined; scope = scope.outer) {
      if (scope.variable.name === name) return scope.variable;
    }
    return undefined;
  }
}

/** The abstract syntax tree of a Lua chunk, with local variables resolved. */

/** A local variable. */
export interface Variable {
  readonly name: string;
  /** Unique within the chunk. */
  readonly id: number;
  /** The function that declares the variable. */
  readonly owner: FunctionNode;
  /** True if the variable is assigned after its declaration. */
  isAssigned: boolean;
  isUsed: boolean;
}

export interface FunctionNode {
  readonly kind: 'function';
  readonly line: number;
  readonly parameters: Variable[];
  readonly body: Statement[];
  isVariadic: boolean;
  usesRest: boolean;
  /** The implicit `arg` table, which Lua 5.1 provides to vararg functions that never use `...`. */
  arg: Variable | undefined;
  hasCalls: boolean;
  /** Maximum number of locals in scope at the same time. */
  locals: number;
}

export type BinaryOperator =
  ('+' | '-' | '*' | '/' | '%' | '^' | '..') | ('==' | '~=' | '<' | '<=' | '>' | '>=');

export interface IndexNode {
  readonly kind: 'index';
  readonly object: Expression;
  readonly key: Expression;
  readonly line: number;
}
export interface CallNode {
  readonly kind: 'call';
  readonly callee: Expression;
  readonly args: readonly Expression[];
  readonly line: number;
}
export interface MethodCallNode {
  readonly kind: 'method';
  readonly object: Expression;
  readonly name: string;
  readonly args: readonly Expression[];
  readonly line: number;
}
interface Local {
  readonly kind: 'local';
  readonly variable: Variable;
}
interface Global {
  readonly kind: 'global';
  readonly name: string;
  readonly line: number;
}
export interface BinaryNode {
  readonly kind: 'binary';
  readonly operator: BinaryOperator;
  readonly left: Expression;
  readonly right: Expression;
  readonly line: number;
}
export interface UnaryNode {
  readonly kind: 'unary';
  readonly operator: '-' | '#';
  readonly operand: Expression;
  readonly line: number;
}
export interface LogicalNode {
  readonly kind: 'and' | 'or';
  readonly left: Expression;
  readonly right: Expression;
}
/** A table constructor, with keyed and positional items in source order. */
export interface TableNode {
  readonly kind: 'table';
  readonly items: readonly { readonly key: Expression | undefined; readonly value: Expression }[];
  readonly line: number;
}

export type Expression =
  | { readonly kind: 'nil' | 'true' | 'false' | 'rest' }
  | { readonly kind: 'number'; readonly value: number }
  | { readonly kind: 'string'; readonly value: string }
  | { readonly kind: 'not'; readonly operand: Expression }
  | { readonly kind: 'one'; readonly operand: Expression }
  | IndexNode
  | CallNode
  | MethodCallNode
  | Local
  | Global
  | BinaryNode
  | UnaryNode
  | LogicalNode
  | TableNode
  | FunctionNode;

export type AssignmentTarget = Local | Global | IndexNode;

export type Statement =
  | { readonly kind: 'expression'; readonly call: CallNode | MethodCallNode }
  | {
      readonly kind: 'locals';
      readonly variables: readonly Variable[];
      readonly values: readonly Expression[];
    }
  | { readonly kind: 'local function'; readonly variable: Variable; readonly value: FunctionNode }
  | {
      readonly kind: 'assign';
      readonly targets: readonly AssignmentTarget[];
      readonly values: readonly Expression[];
    }
  | {
      readonly kind: 'if';
      readonly branches: readonly { readonly test: Expression; readonly body: Statement[] }[];
      readonly otherwise: Statement[] | undefined;
    }
  | { readonly kind: 'while'; readonly test: Expression; readonly body: Statement[] }
  | { readonly kind: 'repeat'; readonly test: Expression; readonly body: Statement[] }
  | { readonly kind: 'do'; readonly body: Statement[] }
  | {
      readonly kind: 'for';
      readonly variable: Variable;
      readonly from: Expression;
      readonly to: Expression;
      readonly by: Expression | undefined;
      readonly body: Statement[];
      readonly line: number;
    }
  | {
      readonly kind: 'for in';
      readonly variables: readonly Variable[];
      readonly values: readonly Expression[];
      readonly body: Statement[];
      readonly line: number;
    }
  | { readonly kind: 'return'; readonly values: readonly Expression[] }
  | { readonly kind: 'break' };

/** Removes redundant parentheses. Parentheses that truncate multiple values are kept. */
export function stripParentheses(expression: Expression): Expression {
  if (expression.kind !== 'one' || isMultiValued(expression.operand)) return expression;
  return stripParentheses(expression.operand);
}

/** True for a call or `...`, which expands to any number of values at the end of a list. */
export function isMultiValued(expression: Expression | undefined): boolean {
  const kind = expression?.kind;
  return kind === 'call' || kind === 'method' || kind === 'rest';
}

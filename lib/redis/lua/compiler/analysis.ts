/** Static analysis of Lua expressions, and formatting of literals. */
import { type Expression, type FunctionNode, isMultiValued } from '../syntax/ast.ts';

export type StaticType = 'number' | 'string' | 'boolean' | 'nil' | 'any';

/** Longer strings are compared by a runtime function, which charges fuel for the work. */
const maxInlineCompareLength = 1000;
const comparisons = new Set(['==', '~=', '<', '<=', '>', '>=']);

export function staticTypeOf(expression: Expression): StaticType {
  switch (expression.kind) {
    case 'number':
    case 'nil':
      return expression.kind;
    case 'string':
      return expression.value.length > maxInlineCompareLength ? 'any' : 'string';
    case 'true':
    case 'false':
    case 'not':
      return 'boolean';
    case 'unary':
      return expression.operator === '#' ? 'number' : 'any';
    case 'binary':
      return comparisons.has(expression.operator) ? 'boolean' : 'any';
    case 'one':
      return staticTypeOf(expression.operand);
    default:
      return 'any';
  }
}

/** True if the expression is cheap and has no side effects, so it can be emitted twice. */
export function isTrivialExpression(expression: Expression): boolean {
  return expression.kind === 'local' || expression.kind === 'number';
}

/** Returns the expression's name for error messages, such as `local 'x'`, or '' if it has none. */
export function describeExpression(expression: Expression, owner: FunctionNode): string {
  switch (expression.kind) {
    case 'local': {
      const { variable } = expression;
      return `${variable.owner === owner ? 'local' : 'upvalue'} '${variable.name}'`;
    }
    case 'global':
      return `global '${expression.name}'`;
    case 'index':
      return `field '${expression.key.kind === 'string' ? expression.key.value : '?'}'`;
    case 'method':
      return '';
    case 'one':
      return isMultiValued(expression.operand) ? '' : describeExpression(expression.operand, owner);
    default:
      return '';
  }
}

/** Returns a JavaScript string literal that contains only printable ASCII. */
export function jsStringLiteral(text: string): string {
  const escaped = text.replace(
    /[^ !#-[\]-~]/g,
    (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  );
  return `"${escaped}"`;
}

export function jsNumberLiteral(value: number): string {
  return value < 0 || Object.is(value, -0)
    ? `(${Object.is(value, -0) ? '-0' : value})`
    : `${value}`;
}

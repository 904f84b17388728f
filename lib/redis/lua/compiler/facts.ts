/** Static analysis of Lua expressions, and formatting of literals. */
import { type Expression, type FunctionNode, isOpen } from '../syntax/tree.ts';

export type StaticType = 'number' | 'string' | 'boolean' | 'nil' | 'any';

/** Longer strings are compared by a runtime function, which charges fuel for the work. */
const shortChars = 1000;
const comparisons = new Set(['==', '~=', '<', '<=', '>', '>=']);

export function typeOf(expression: Expression): StaticType {
  switch (expression.kind) {
    case 'number':
    case 'nil':
      return expression.kind;
    case 'string':
      return expression.value.length > shortChars ? 'any' : 'string';
    case 'true':
    case 'false':
    case 'not':
      return 'boolean';
    case 'unary':
      return expression.operator === '#' ? 'number' : 'any';
    case 'binary':
      return comparisons.has(expression.operator) ? 'boolean' : 'any';
    case 'one':
      return typeOf(expression.operand);
    default:
      return 'any';
  }
}

/** True if the expression is cheap and has no side effects, so it can be emitted twice. */
export function isPlain(expression: Expression): boolean {
  return expression.kind === 'local' || expression.kind === 'number';
}

/** Returns the expression's name for error messages, such as `local 'x'`, or '' if it has none. */
export function labelOf(expression: Expression, owner: FunctionNode): string {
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
      return isOpen(expression.operand) ? '' : labelOf(expression.operand, owner);
    default:
      return '';
  }
}

/** Returns a JavaScript string literal that contains only printable ASCII. */
export function quoted(text: string): string {
  const escaped = text.replace(
    /[^ !#-[\]-~]/g,
    (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  );
  return `"${escaped}"`;
}

export function numeral(value: number): string {
  return value < 0 || Object.is(value, -0)
    ? `(${Object.is(value, -0) ? '-0' : value})`
    : `${value}`;
}

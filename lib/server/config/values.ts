/**
 * Value types for directives. Each type has a parser for the arguments and an error message for
 * invalid input. Messages match Redis where it has an equivalent.
 */

import { isKnownLocale } from '../../base/collation.ts';
import { parseInteger, parseSize } from '../../base/units.ts';
import { standardEventClasses } from '../../commands/notifications/notifier.ts';
import { findPatternProblem } from '../../model/ring/key-placement.ts';

export interface DirectiveValueType {
  /** Returns the canonical form of the value, or undefined if it is invalid. */
  readonly parse: (words: readonly string[]) => string | undefined;
  /** The error message for an invalid value, or a function that derives it from the arguments. */
  readonly expects: string | ((words: readonly string[]) => string);
}

const singleArgument =
  (read: (word: string) => string | undefined): DirectiveValueType['parse'] =>
  (words) =>
    words.length === 1 ? read(words[0] ?? '') : undefined;

export function integer(low: number, high: number): DirectiveValueType {
  return {
    parse: singleArgument((word) => {
      const value = parseInteger(word);
      return value !== undefined && value >= low && value <= high ? String(value) : undefined;
    }),
    expects: `argument must be between ${low} and ${high} inclusive`,
  };
}

export function size(low: number, high: number): DirectiveValueType {
  return {
    parse: singleArgument((word) => {
      const bytes = parseSize(word);
      return bytes !== undefined && bytes >= low && bytes <= high ? String(bytes) : undefined;
    }),
    expects: `argument must be a memory value between ${low} and ${high} inclusive`,
  };
}

export function choice(...options: readonly string[]): DirectiveValueType {
  return {
    parse: singleArgument((word) => options.find((option) => option === word.toLowerCase())),
    expects:
      options.length === 2 && options[0] === 'yes'
        ? "argument must be 'yes' or 'no'"
        : `argument(s) must be one of the following: ${options.join(', ')}`,
  };
}

export const yesNo: DirectiveValueType = choice('yes', 'no');

export const word: DirectiveValueType = {
  parse: singleArgument((text) => text),
  expects: 'argument must be one word',
};

export const fileName: DirectiveValueType = {
  parse: singleArgument((text) => (text === '' || /[/\\]/.test(text) ? undefined : text)),
  expects: "can't be a path, just a filename",
};

const maxHostLength = 255;

export const hostname: DirectiveValueType = {
  parse: singleArgument((text) =>
    text.length <= maxHostLength && /^[a-z\d.-]*$/i.test(text) ? text : undefined,
  ),
  expects: ([text = '']) =>
    text.length > maxHostLength
      ? `Hostnames must be less than ${maxHostLength + 1} characters`
      : 'Hostnames may only contain alphanumeric characters, hyphens or dots',
};

/** An IP address or a name. Excludes the characters that delimit fields in CLUSTER NODES. */
export const hostAddress: DirectiveValueType = {
  parse: singleArgument((text) =>
    text.length > maxHostLength || /[\s\p{Cc},@]/u.test(text) ? undefined : text,
  ),
  expects: `argument must be an IP address or a hostname of at most ${maxHostLength} characters`,
};

export const locale: DirectiveValueType = {
  parse: singleArgument((text) => (isKnownLocale(text) ? text : undefined)),
  expects: 'Invalid locale name',
};

/** Any number of percentiles. Like Redis, prints them with at most six decimals. */
export const percentiles: DirectiveValueType = {
  parse: (items) => {
    const values = parseDecimals(items);
    if (!values.every((value) => value >= 0 && value <= 100)) return undefined;
    return values.map((value) => Number(value.toFixed(6))).join(' ');
  },
  expects: (items) =>
    parseDecimals(items).some(Number.isNaN)
      ? 'Invalid latency-tracking-info-percentiles parameters'
      : 'latency-tracking-info-percentiles parameters should sit between [0.0,100.0]',
};

/** Returns NaN for each word that is not a decimal number. */
function parseDecimals(items: readonly string[]): readonly number[] {
  const texts = items.join(' ').match(/\S+/g) ?? [];
  return texts.map((text) => (/^[\d.e+-]+$/i.test(text) ? Number(text) : Number.NaN));
}

/** File permissions in octal. */
export const permissions: DirectiveValueType = {
  parse: singleArgument((text) => (/^0*[0-7]{1,3}$/.test(text) ? text : undefined)),
  expects: 'argument must be three octal digits',
};

export const words: DirectiveValueType = {
  parse: (list) => list.join(' '),
  expects: 'arguments must be a list of words',
};

export const addresses: DirectiveValueType = {
  parse: (items) =>
    items
      .join(',')
      .split(/[,\s]+/)
      .filter((item) => item !== '')
      .join(','),
  expects: 'arguments must be host:port addresses, separated by commas',
};

/** Patterns of key prefixes, separated by spaces or commas. */
export const prefixPatterns: DirectiveValueType = {
  parse: (items) => {
    const patterns = splitPatterns(items);
    return findPatternProblem(patterns) === undefined ? patterns.join(' ') : undefined;
  },
  expects: (items) => findPatternProblem(splitPatterns(items)) ?? '',
};

function splitPatterns(items: readonly string[]): readonly string[] {
  return [...new Set(items.join(' ').match(/[^, \t\r\n]+/g))];
}

/** N, R and W, such as `3 2 2`. R and W must be between 1 and N. */
export const quorum: DirectiveValueType = {
  parse: (items) => {
    const [n = 0, r = 0, w = 0] = items.map((item) => parseInteger(item) ?? 0);
    const isValid = items.length === 3 && n <= 15 && r >= 1 && w >= 1 && r <= n && w <= n;
    return isValid ? `${n} ${r} ${w}` : undefined;
  },
  expects: 'arguments must be N R W, with R and W between 1 and N, and N at most 15',
};

export const databaseQuorum: DirectiveValueType = {
  parse: (items) => {
    const numbers = items.map((item) => parseInteger(item) ?? -1);
    if (items.join('') === '') return '';
    const [db = -1, r = 0, w = 0] = numbers;
    return numbers.length === 3 && db >= 0 && r >= 1 && w >= 1 ? `${db} ${r} ${w}` : undefined;
  },
  expects: 'arguments must be DB R W',
};

/** Any number of pairs such as `1 yes`. The value `default` removes a database's override. */
export const databaseFlag: DirectiveValueType = {
  parse: (items) => {
    const text = items.join(' ').trim().toLowerCase();
    return /^((0|[1-9]\d{0,2}) (yes|no|default)( |$))*$/.test(text) ? text : undefined;
  },
  expects: 'arguments must be a database number and yes, no or default',
};

export const powerOfTwo: DirectiveValueType = {
  parse: singleArgument((text) => {
    const value = parseInteger(text) ?? 0;
    return value >= 1 && value <= 16384 && Number.isInteger(Math.log2(value)) ? text : undefined;
  }),
  expects: 'argument must be a power of two up to 16384',
};

/**
 * One or more groups of client class, hard limit, soft limit and seconds allowed above the soft
 * limit, such as `normal 1gb 64mb 60`.
 */
export const outputLimit: DirectiveValueType = {
  parse: (items) => {
    if (validateOutputLimit(items) !== undefined) return undefined;
    return items.map((item, at) => (at % 4 === 0 ? clientClass(item) : parseSize(item))).join(' ');
  },
  expects: (items) => validateOutputLimit(items) ?? '',
};

/** Returns Redis' error message if the limits are invalid, and otherwise undefined. */
function validateOutputLimit(items: readonly string[]): string | undefined {
  if (items.length === 0 || items.length % 4 !== 0) {
    return 'Wrong number of arguments in buffer limit configuration.';
  }
  for (let at = 0; at < items.length; at += 4) {
    const [name = '', hard = '', soft = '', seconds = ''] = items.slice(at, at + 4);
    if (clientClass(name) === undefined) {
      return 'Invalid client class specified in buffer limit configuration.';
    }
    const numbers = [parseSize(hard), parseSize(soft), parseInteger(seconds)];
    if (numbers.some((value) => value === undefined || value < 0)) {
      return 'Error in hard, soft or soft_seconds setting in buffer limit configuration.';
    }
  }
  return undefined;
}

/** Keyspace event classes, in the order in which Redis prints them. */
const eventLetters = `${standardEventClasses}nKEm`;

export const eventClasses: DirectiveValueType = {
  parse: singleArgument((text) => {
    const given = text.replaceAll('A', standardEventClasses);
    if ([...given].some((letter) => !eventLetters.includes(letter))) return undefined;
    const found = [...eventLetters].filter((letter) => given.includes(letter)).join('');
    return found.replace(standardEventClasses, 'A');
  }),
  expects: "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.",
};

const clientClasses: ReadonlyMap<string, string> = new Map([
  ['normal', 'normal'],
  ['slave', 'slave'],
  ['replica', 'slave'],
  ['pubsub', 'pubsub'],
]);

function clientClass(name: string): string | undefined {
  return clientClasses.get(name.toLowerCase());
}

export interface Directive extends DirectiveValueType {
  readonly name: string;
  /** Alternative or former names of the directive in Redis and Valkey. */
  readonly aliases?: readonly string[];
  readonly default: string;
  readonly mutable?: true;
  /** The directive is cumulative: one line is stored for each distinct first argument. */
  readonly lines?: true;
  /**
   * The directive is cumulative, in groups of this many arguments. A group replaces an earlier
   * group with the same first argument.
   */
  readonly group?: number;
  /** Valid only in files and on the command line, and hidden from CONFIG GET and CONFIG SET. */
  readonly startOnly?: true;
}

export interface SupportedDirective extends Directive {
  readonly summary: string;
}

/**
 * Formats a node's JSON log lines for human readers:
 *
 *   12:34:56.789 notice  n1  ready to accept connections port=7001 version=0.1.0
 *
 * Lines that are not JSON, such as Node.js warnings and stack traces, are printed unchanged.
 */
const levelWidth = 'verbose'.length;
/** Fields that the start of the line already covers, and that are not printed as name=value. */
const prefixFields: ReadonlySet<string> = new Set(['level', 'time', 'pid', 'msg']);

export function formatLogLine(node: string, line: string): string {
  const entry = parseEntry(line);
  if (entry === undefined) return `${' '.repeat(13)}${' '.repeat(levelWidth)} ${node}  ${line}`;
  const fields = Object.entries(entry)
    .filter(([name]) => !prefixFields.has(name))
    .map(([name, value]) => ` ${name}=${formatValue(value)}`);
  const level = text(entry['level']).padEnd(levelWidth);
  const time = text(entry['time']).slice(11, 23).padEnd(12);
  return `${time} ${level} ${node}  ${text(entry['msg'])}${fields.join('')}`;
}

function parseEntry(line: string): { readonly [name: string]: unknown } | undefined {
  if (!line.startsWith('{')) return undefined;
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === 'object' && value !== null ? { ...value } : undefined;
  } catch {
    return undefined;
  }
}

function text(value: unknown): string {
  return typeof value === 'string' ? value : '';
}

/** Formats a field value, quoting anything that could be mistaken for several fields. */
function formatValue(value: unknown): string {
  if (typeof value === 'string' && /^[^\s"=]+$/.test(value)) return value;
  return JSON.stringify(value) ?? 'undefined';
}

/** Reassembles lines from chunks with arbitrary boundaries. */
export class LineSplitter {
  readonly #onLine: (line: string) => void;
  #rest = '';

  constructor(onLine: (line: string) => void) {
    this.#onLine = onLine;
  }

  push(chunk: string): void {
    const lines = `${this.#rest}${chunk}`.split('\n');
    this.#rest = lines.pop() ?? '';
    for (const line of lines) this.#onLine(line);
  }

  /** Emits the last line if it has no trailing newline. */
  finish(): void {
    if (this.#rest !== '') this.#onLine(this.#rest);
    this.#rest = '';
  }
}

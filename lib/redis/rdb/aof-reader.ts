/**
 * Incremental parser for the commands in an append-only file (AOF):
 *
 *   *count CRLF ($length CRLF bytes CRLF) ...    a command
 *   #text CRLF                                   an annotation, such as a timestamp
 *
 * Commands between MULTI and EXEC are released only when EXEC has been read, so a truncated file
 * never yields part of a transaction. Malformed input raises a CodecError.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { emptyBytes } from '../../base/bytes.ts';

export interface LoggedCommand {
  readonly args: readonly Buffer[];
  /** Position in the file, for error messages. */
  readonly offset: number;
}

const maxLineBytes = 64 * 1024;
const maxArgumentBytes = 2 ** 31 - 1;

/** True if a command or annotation can begin with these bytes. */
export function startsCommandLog(bytes: Buffer): boolean {
  return /^[*#]/.test(bytes.toString('latin1', 0, 1));
}

export class AofReader {
  #buffer: Buffer = emptyBytes;
  #at = 0;
  /** File offset of the start of the buffer. */
  #bufferOffset: number;
  /** Pieces are joined only once they complete the argument being read. */
  #pieces: Buffer[] = [];
  #endOffset: number;
  /** End of the last complete command or transaction. */
  #validOffset: number;
  #command: { readonly args: Buffer[]; readonly offset: number } | undefined;
  #argumentCount = 0;
  #argumentBytes: number | undefined;
  #transaction: LoggedCommand[] | undefined;

  /** `offset`: the length of the RDB preamble, if there is one. */
  constructor(offset = 0) {
    this.#bufferOffset = offset;
    this.#endOffset = offset;
    this.#validOffset = offset;
  }

  /** Length of the incomplete command or transaction at the end of the input so far. */
  get incompleteBytes(): number {
    return this.#endOffset - this.#validOffset;
  }

  get #offset(): number {
    return this.#bufferOffset + this.#at;
  }

  *take(piece: Buffer): Generator<LoggedCommand> {
    this.#pieces.push(piece);
    this.#endOffset += piece.length;
    if (this.#endOffset - this.#offset < (this.#argumentBytes ?? 0)) return;
    this.#buffer = Buffer.concat([this.#buffer.subarray(this.#at), ...this.#pieces]);
    this.#bufferOffset += this.#at;
    this.#at = 0;
    this.#pieces = [];
    for (let next = this.#readCommand(); next !== undefined; next = this.#readCommand()) {
      yield* this.#committedBy(next);
      if (this.#transaction === undefined) this.#validOffset = this.#offset;
    }
  }

  #committedBy(command: LoggedCommand): readonly LoggedCommand[] {
    const { args } = command;
    const name = args.length === 1 ? args[0]?.toString('latin1', 0, 8).toLowerCase() : '';
    const queued = this.#transaction;
    if (name === 'multi') this.#transaction ??= [];
    else if (name === 'exec' || name === 'discard') this.#transaction = undefined;
    else if (queued === undefined) return [command];
    else queued.push(command);
    return name === 'exec' ? (queued ?? []) : [];
  }

  /** This and the methods below return undefined when they need more input. */
  #readCommand(): LoggedCommand | undefined {
    while (this.#command === undefined) {
      const offset = this.#offset;
      const line = this.#readLine('*#');
      if (line === undefined) return undefined;
      if (line.startsWith('*')) {
        this.#argumentCount = lengthIn(line, 1, offset);
        this.#command = { args: [], offset };
      } else if (this.#transaction === undefined) this.#validOffset = this.#offset;
    }
    const command = this.#command;
    while (command.args.length < this.#argumentCount) {
      const argument = this.#readArgument();
      if (argument === undefined) return undefined;
      command.args.push(argument);
    }
    this.#command = undefined;
    return command;
  }

  #readArgument(): Buffer | undefined {
    if (this.#argumentBytes === undefined) {
      const offset = this.#offset;
      const line = this.#readLine('$');
      if (line === undefined) return undefined;
      this.#argumentBytes = lengthIn(line, 0, offset);
    }
    const end = this.#at + this.#argumentBytes;
    if (end + 2 > this.#buffer.length) return undefined;
    if (this.#buffer.readUInt16BE(end) !== 0x0d0a) throw malformed(this.#offset);
    const argument = this.#buffer.subarray(this.#at, end);
    this.#at = end + 2;
    this.#argumentBytes = undefined;
    return argument;
  }

  #readLine(prefixes: string): string | undefined {
    const start = this.#at;
    const first = this.#buffer[start];
    if (first === undefined) return undefined;
    const end = this.#buffer.indexOf(0x0a, start);
    const isTooLong = (end < 0 ? this.#buffer.length : end) - start > maxLineBytes;
    if (isTooLong || !prefixes.includes(String.fromCharCode(first))) throw malformed(this.#offset);
    if (end < 0) return undefined;
    this.#at = end + 1;
    return this.#buffer.toString('latin1', start, end);
  }
}

function lengthIn(line: string, min: number, offset: number): number {
  const length = /^.\d+\r$/.test(line) ? Number.parseInt(line.slice(1), 10) : -1;
  if (length < min || length > maxArgumentBytes) throw malformed(offset);
  return length;
}

function malformed(offset: number): CodecError {
  return new CodecError(`malformed command at byte ${offset}; check the file with redis-check-aof`);
}

/**
 * The text of a redis.conf as people save it: in UTF-8 with or without a byte-order mark, in UTF-16
 * as Windows writes it, or in any code page; with the line ends of any system. A line is split into
 * words as Redis does it, and the words are bytes.
 */
import { trimAscii } from '../../base/ascii.ts';
import { textOf } from '../../base/byte-text.ts';
import { splitInline } from '../../redis/resp/inline.ts';

export interface ConfLine {
  /** From 1. */
  readonly number: number;
  /** At least one; undefined: the quotes are unbalanced. */
  readonly words: readonly string[] | undefined;
}

/** The lines that say something. */
export function confLines(file: Buffer): readonly ConfLine[] {
  return rawLines(file).flatMap((line, index) => {
    const trimmed = trimAscii(line);
    if (trimmed === '' || trimmed.startsWith('#')) return [];
    const words = splitInline(Buffer.from(trimmed, 'latin1'))?.map(textOf);
    return [{ number: index + 1, words }];
  });
}

/** Each byte a character. */
export function rawLines(file: Buffer): readonly string[] {
  return inBytes(file)
    .toString('latin1')
    .split(/\r*\n|\r/);
}

const marks = { utf8: [0xef, 0xbb, 0xbf], utf16le: [0xff, 0xfe], utf16be: [0xfe, 0xff] } as const;

/** Without its mark, and UTF-16 as UTF-8. The first character of a redis.conf is ASCII. */
export function inBytes(file: Buffer): Buffer {
  const startsWith = (bytes: readonly number[]) => bytes.every((byte, at) => file[at] === byte);
  if (startsWith(marks.utf8)) return file.subarray(marks.utf8.length);
  const isLittleEndian = startsWith(marks.utf16le) || (file[0] !== 0 && file[1] === 0);
  if (!isLittleEndian && !startsWith(marks.utf16be) && file[0] !== 0) return file;
  const units = Buffer.from(file.subarray(0, file.length - (file.length % 2)));
  const text = (isLittleEndian ? units : units.swap16()).toString('utf16le');
  return Buffer.from(text.replace(/^\ufeff/, ''));
}

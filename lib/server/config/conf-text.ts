/**
 * Decodes and tokenizes a redis.conf file. Accepts UTF-8 with or without a byte-order mark, UTF-16
 * as written by Windows, or any code page, with any style of line ending. Lines are split into
 * words by Redis' rules, and words may contain arbitrary bytes.
 */
import { trimAscii } from '../../base/ascii.ts';
import { decodeLossless } from '../../base/lossless-utf8.ts';
import { splitInline } from '../../redis/resp/inline.ts';

export interface ConfLine {
  /** The 1-based line number. */
  readonly number: number;
  /** One or more words, or undefined if the line has unbalanced quotes. */
  readonly words: readonly string[] | undefined;
}

/** Tokenizes the file, skipping blank lines and comments. */
export function parseConfLines(file: Buffer): readonly ConfLine[] {
  return splitRawLines(file).flatMap((line, index) => {
    const trimmed = trimAscii(line);
    if (trimmed === '' || trimmed.startsWith('#')) return [];
    const words = splitInline(Buffer.from(trimmed, 'latin1'))?.map(decodeLossless);
    return [{ number: index + 1, words }];
  });
}

/** Splits the file into lines, decoded as Latin-1 so that each character represents one byte. */
export function splitRawLines(file: Buffer): readonly string[] {
  return normalizeFileEncoding(file)
    .toString('latin1')
    .split(/\r*\n|\r/);
}

const byteOrderMarks = {
  utf8: [0xef, 0xbb, 0xbf],
  utf16le: [0xff, 0xfe],
  utf16be: [0xfe, 0xff],
} as const;

/**
 * Strips the byte-order mark and converts UTF-16 to UTF-8. UTF-16 without a mark is detectable
 * because a redis.conf starts with an ASCII character.
 */
export function normalizeFileEncoding(file: Buffer): Buffer {
  const startsWith = (bytes: readonly number[]) => bytes.every((byte, at) => file[at] === byte);
  if (startsWith(byteOrderMarks.utf8)) return file.subarray(byteOrderMarks.utf8.length);
  const isLittleEndian = startsWith(byteOrderMarks.utf16le) || (file[0] !== 0 && file[1] === 0);
  if (!isLittleEndian && !startsWith(byteOrderMarks.utf16be) && file[0] !== 0) return file;
  const units = Buffer.from(file.subarray(0, file.length - (file.length % 2)));
  const text = (isLittleEndian ? units : units.swap16()).toString('utf16le');
  return Buffer.from(text.replace(/^\ufeff/, ''));
}

/**
 * Lossless conversion between bytes and strings, for configuration values such as passwords and
 * paths. Valid UTF-8 decodes normally. Every other byte becomes a lone surrogate (U+DC80 to
 * U+DCFF), as in Python's `surrogateescape`, so `encodeLossless(decodeLossless(bytes))` always
 * returns the original bytes.
 */
const replacement = '\ufffd';
const surrogates = 0xdc00;

/** In a latin1 string, matches a run of ASCII, one valid UTF-8 sequence or one invalid byte. */
const sequence = new RegExp(
  [
    '[\\x00-\\x7f]+',
    '[\\xc2-\\xdf][\\x80-\\xbf]',
    '\\xe0[\\xa0-\\xbf][\\x80-\\xbf]',
    '[\\xe1-\\xec\\xee\\xef][\\x80-\\xbf]{2}',
    '\\xed[\\x80-\\x9f][\\x80-\\xbf]',
    '\\xf0[\\x90-\\xbf][\\x80-\\xbf]{2}',
    '[\\xf1-\\xf3][\\x80-\\xbf]{3}',
    '\\xf4[\\x80-\\x8f][\\x80-\\xbf]{2}',
    '[\\x80-\\xff]',
  ].join('|'),
  'g',
);

export function textOf(bytes: Buffer): string {
  const text = bytes.toString();
  if (!text.includes(replacement)) return text;
  return bytes.toString('latin1').replaceAll(sequence, (found) => {
    const code = found.charCodeAt(0);
    return found.length === 1 && code >= 0x80
      ? String.fromCharCode(surrogates + code)
      : Buffer.from(found, 'latin1').toString();
  });
}

export function bytesOf(text: string): Buffer {
  if (isPlain(text)) return Buffer.from(text);
  const parts = text.split(/([\udc80-\udcff])/u);
  return Buffer.concat(
    parts.map((part, at) =>
      at % 2 === 1 ? Buffer.from([part.charCodeAt(0) - surrogates]) : Buffer.from(part),
    ),
  );
}

/** True if the string contains no escaped bytes, so other programs can read it as UTF-8. */
export function isPlain(text: string): boolean {
  return !/[\udc80-\udcff]/u.test(text);
}

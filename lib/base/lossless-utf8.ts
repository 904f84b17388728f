/**
 * Lossless conversion between bytes and strings, for configuration values such as passwords and
 * paths. Valid UTF-8 decodes normally. Every other byte becomes a lone surrogate (U+DC80 to
 * U+DCFF), as in Python's `surrogateescape`, so `encodeLossless(decodeLossless(bytes))` always
 * returns the original bytes.
 */
const replacement = '\ufffd';
const surrogateBase = 0xdc00;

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

export function decodeLossless(bytes: Buffer): string {
  const text = bytes.toString();
  if (!text.includes(replacement)) return text;
  return bytes.toString('latin1').replaceAll(sequence, (match) => {
    const code = match.charCodeAt(0);
    return match.length === 1 && code >= 0x80
      ? String.fromCharCode(surrogateBase + code)
      : Buffer.from(match, 'latin1').toString();
  });
}

export function encodeLossless(text: string): Buffer {
  if (isValidUtf8Text(text)) return Buffer.from(text);
  const parts = text.split(/([\udc80-\udcff])/u);
  return Buffer.concat(
    parts.map((part, at) =>
      at % 2 === 1 ? Buffer.from([part.charCodeAt(0) - surrogateBase]) : Buffer.from(part),
    ),
  );
}

/** True if the string contains no escaped bytes, so other programs can read it as UTF-8. */
export function isValidUtf8Text(text: string): boolean {
  return !/[\udc80-\udcff]/u.test(text);
}

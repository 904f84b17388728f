/**
 * The stored value of a hash field. A field's expiry time is a header in its value, so it is
 * replicated, copied and repaired with the value, and no replica can have one without the other.
 *
 *   value = [magic (9 bytes) | version u8 (1) | expiry time u48] | client's value
 *
 * A value without an expiry time has no header, unless it begins with the magic itself. It then gets
 * a header with the time 0. Headers sort by time.
 */

const prefix = '\xfe\xedRDY\x8f\x1a\xb3\x07\x01';
const firstByte = prefix.charCodeAt(0);
const headerBytes = prefix.length + 6;

/** Every value with a header contains these bytes. */
export const fieldHeaderPrefix: Buffer = Buffer.from(prefix, 'latin1');

function hasHeader(stored: string): boolean {
  return (
    stored.length >= headerBytes && stored.charCodeAt(0) === firstByte && stored.startsWith(prefix)
  );
}

export function fieldHeader(expireAtMs: number): string {
  const time = Buffer.allocUnsafe(6);
  time.writeUIntBE(expireAtMs, 0, 6);
  return prefix + time.toString('latin1');
}

/** `expireAtMs` is 0 for a field that does not expire. */
export function encodeField(value: string, expireAtMs: number): string {
  return expireAtMs === 0 && !hasHeader(value) ? value : fieldHeader(expireAtMs) + value;
}

export function fieldValueOf(stored: string): string {
  return hasHeader(stored) ? stored.slice(headerBytes) : stored;
}

/** Returns 0 if the field does not expire. The header alone is enough. */
export function fieldExpiryOf(stored: string): number {
  if (!hasHeader(stored)) return 0;
  let atMs = 0;
  for (let at = prefix.length; at < headerBytes; at += 1) atMs = atMs * 256 + stored.charCodeAt(at);
  return atMs;
}

/** Returns the header of a field that expires. */
export function expiryHeaderOf(stored: string): string | undefined {
  return fieldExpiryOf(stored) === 0 ? undefined : stored.slice(0, headerBytes);
}

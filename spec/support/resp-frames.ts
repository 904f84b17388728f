/**
 * Splits a RESP2 or RESP3 stream into top-level replies without decoding them, so that two servers
 * can be compared byte for byte.
 */
const crlf = '\r\n';
/** Number of items per counted entry for each aggregate type. A map entry has two. */
const itemsPerCount: ReadonlyMap<string, number> = new Map([
  ['*', 1],
  ['~', 1],
  ['>', 1],
  ['%', 2],
  ['|', 2],
]);
const bulkTypes = '$=!';

/** Returns the end offset of the reply that starts at `from`, or -1 if the reply is incomplete. */
export function findFrameEnd(bytes: Buffer, from: number): number {
  const lineEnd = bytes.indexOf(crlf, from);
  if (lineEnd === -1) return -1;
  const type = String.fromCharCode(bytes[from] ?? 0);
  const count = Number(bytes.toString('latin1', from + 1, lineEnd));
  let end = lineEnd + crlf.length;
  if (bulkTypes.includes(type)) {
    if (count >= 0) end += count + crlf.length;
    return end <= bytes.length ? end : -1;
  }
  const items = (itemsPerCount.get(type) ?? 0) * count;
  for (let item = 0; item < items && end !== -1; item += 1) end = findFrameEnd(bytes, end);
  return end;
}

/** Returns all complete replies in `bytes` and the remaining bytes. */
export function splitFrames(bytes: Buffer): { frames: Buffer[]; rest: Buffer } {
  const frames: Buffer[] = [];
  let at = 0;
  for (
    let end = findFrameEnd(bytes, at);
    end !== -1 && at < bytes.length;
    end = findFrameEnd(bytes, at)
  ) {
    frames.push(bytes.subarray(at, end));
    at = end;
  }
  return { frames, rest: bytes.subarray(at) };
}

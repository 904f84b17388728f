/**
 * The manifest of a multi-part AOF (Redis 7 and later). Each line describes one file as name and
 * value pairs in any order; unknown names are ignored:
 *
 *   file appendonly.aof.1.base.rdb seq 1 type b
 *
 * The types are b (base), i (incremental) and h (history, superseded by the base).
 */
import { CodecError } from '../../base/byte-reader.ts';
import { splitInline } from '../../redis/resp/inline.ts';

/** Returns the names of the files to replay, in order. Throws a CodecError. */
export function parseManifest(manifest: Buffer): readonly string[] {
  const base: string[] = [];
  const incremental: string[] = [];
  const seen = new Set<string>();
  let lastSequence = 0;
  for (const [index, line] of manifest.toString('latin1').split('\n').entries()) {
    if (/^(#|[ \t\r]*$)/.test(line)) continue;
    const invalid = (reason: string) => new CodecError(`line ${index + 1} ${reason}`);
    const entry = parseEntry(line);
    if (entry === undefined) throw invalid('needs a valid file, seq and type');
    const { file, sequence, type } = entry;
    if (type === 'h') continue;
    if (seen.has(file)) throw invalid('repeats a file');
    seen.add(file);
    if (type === 'b') {
      if (base.push(file) > 1) throw invalid('names a second base file');
    } else {
      if (sequence <= lastSequence) throw invalid('is out of sequence');
      lastSequence = sequence;
      incremental.push(file);
    }
  }
  if (seen.size === 0) throw new CodecError('the manifest lists no files');
  return [...base, ...incremental];
}

function parseEntry(line: string) {
  const words = splitInline(Buffer.from(line, 'latin1'))?.map(String) ?? [];
  const field = (name: string): string =>
    words.find((_, at) => at % 2 === 1 && words[at - 1]?.toLowerCase() === name) ?? '';
  const [file, sequence, type] = [field('file'), field('seq'), field('type')];
  const isValid = /^[^/\\\0]+$/.test(file) && /^\d+$/.test(sequence) && /^[bhi]$/.test(type);
  return isValid && words.length % 2 === 0 ? { file, sequence: Number(sequence), type } : undefined;
}

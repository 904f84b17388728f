/** Decodes the version vector of a causal context for the checkers, without verifying its MAC. */
import { dotBytes, readDot } from '../../lib/model/causal/record-codec.ts';
import type { Dot, VersionVector } from '../../lib/model/causal/version-vector.ts';

const dotsOffset = 13;
const macBytes = 16;

export function decodeContextVector(context: string): VersionVector {
  const bytes = Buffer.from(context, 'base64url');
  const vv: Dot[] = [];
  for (let at = dotsOffset; at + dotBytes + macBytes <= bytes.length; at += dotBytes) {
    vv.push(readDot(bytes, at));
  }
  return vv;
}

/** Parses the bit offset arguments of bitmap commands. */

import type { Call } from '../core/command.ts';
import { integerWithin } from '../protocol/arguments.ts';

export const noOffset = 'ERR bit offset is not an integer or out of range';

export function bitOffset(call: Call, text: Buffer): number {
  const bytesMax = call.ports.settings.number('proto-max-bulk-len');
  return integerWithin(text, 0, bytesMax * 8 - 1, noOffset);
}

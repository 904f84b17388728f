/** Parses the bit offset arguments of bitmap commands. */

import type { CommandContext } from '../core/command.ts';
import { parseIntegerInRange } from '../protocol/arguments.ts';

export const invalidBitOffsetError = 'ERR bit offset is not an integer or out of range';

export function parseBitOffset(call: CommandContext, text: Buffer): number {
  const maxBytes = call.deps.settings.number('proto-max-bulk-len');
  return parseIntegerInRange(text, 0, maxBytes * 8 - 1, invalidBitOffsetError);
}

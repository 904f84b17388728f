/**
 * From where on a loop gives signs of life with its steps, so that the other members of a ring do
 * not take this node for down. A shorter one takes no time that they could notice.
 */

/** Elements, records, or items of a reply. */
export const longMin = 1000;

/** A message that may hold so many. */
export const longBytesMin: number = 100 * longMin;

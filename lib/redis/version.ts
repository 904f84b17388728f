/** The Redis versions that this server can announce, and how they format numbers. */
import { formatDouble, formatShortest } from '../base/double-text.ts';

export interface RedisVersion {
  readonly text: string;
  /** The three parts of the version, one byte each. */
  readonly number: number;
  formatDouble(value: number): string;
}

export const redis70: RedisVersion = { text: '7.0.15', number: 0x07000f, formatDouble };
export const redis74: RedisVersion = {
  text: '7.4.7',
  number: 0x070407,
  formatDouble: formatShortest,
};

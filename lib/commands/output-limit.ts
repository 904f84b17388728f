/** Reads `client-output-buffer-limit` for one class of clients. */
import type { Settings } from './ports.ts';

/** Limits on the bytes that wait for a client. Infinity means no limit. */
export interface OutputLimit {
  readonly hardBytes: number;
  readonly softBytes: number;
  /** How long the soft limit may be exceeded. */
  readonly softMs: number;
}

export const noLimit: OutputLimit = {
  hardBytes: Number.POSITIVE_INFINITY,
  softBytes: Number.POSITIVE_INFINITY,
  softMs: 0,
};

/** The directive has four words per class: name, hard limit, soft limit and seconds. */
export function outputLimit(settings: Settings, clientClass: 'normal' | 'pubsub'): OutputLimit {
  const words = settings.text('client-output-buffer-limit').split(' ');
  const at = words.indexOf(clientClass);
  if (at < 0) return noLimit;
  const [hard, soft, seconds] = words.slice(at + 1);
  return {
    hardBytes: Number(hard) || noLimit.hardBytes,
    softBytes: Number(soft) || noLimit.softBytes,
    softMs: Number(seconds) * 1000,
  };
}

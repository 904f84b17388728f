/**
 * Builds the error shown when the data directory cannot be opened: the file, the problem and the
 * remedy. `locked` and `closed` errors need no further explanation.
 */
import { StoreError } from '../../base/errors.ts';

const restore = 'restore the data directory from a backup, or start with an empty one';

/**
 * Remedies, matched against the error text of the OS or engine. Other errors concern the path,
 * which they already name.
 */
const remedies: readonly (readonly [words: RegExp, remedy: string])[] = [
  [
    /EACCES|EPERM|Permission denied/i,
    'make the user running this process the owner of the directory and its files',
  ],
  [/EROFS|Read-only file system/i, 'mount the file system read-write'],
  [/EMFILE|ENFILE|Too many open files/i, 'raise the open file limit (ulimit -n)'],
  [/EISDIR|Is a directory|EIO|Input\/output error|Corruption/i, restore],
];

/** The data directory cannot be opened, and the remedy is known. */
export class OpenError extends StoreError {
  readonly remedy: string;

  constructor(detail: string, remedy: string) {
    super('cannot-open', detail);
    this.remedy = remedy;
  }
}

export function damagedFileError(name: string, problem: string): OpenError {
  const remedy = `${restore}, or recover the readable data with 'salvage yes'`;
  return new OpenError(`${name} is damaged (${problem})`, remedy);
}

export function explainOpenFailure(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  const { code, detail = '' } = error;
  if (code === 'full')
    return new StoreError('full', 'free disk space for the data directory', error);
  if (code === 'locked' || code === 'closed') return error;
  const remedy =
    error instanceof OpenError
      ? error.remedy
      : remedies.find(([pattern]) => pattern.test(detail))?.[1];
  return new StoreError('cannot-open', remedy ? `${detail}: ${remedy}` : detail, error);
}

/**
 * What an operator reads when the data directory does not open: the file, what is wrong with it and
 * what to do. `locked` and `closed` say all by themselves.
 */
import { StoreError } from '../../base/errors.ts';

const restore = 'restore the data directory from a copy, or start with an empty one';

/** By the words of the system or of the engine. Anything else concerns the path, which is named. */
const remedies: readonly (readonly [words: RegExp, remedy: string])[] = [
  [/^\S+ is damaged/, `${restore}, or keep what can be read ('salvage yes')`],
  [/is of a later moment/, 'empty the data directory before a copy is put into it'],
  [
    /EACCES|EPERM|Permission denied/i,
    'give the directory and its files to the user of this process',
  ],
  [/EROFS|Read-only file system/i, 'mount its file system for writing'],
  [/EMFILE|ENFILE|Too many open files/i, 'raise the limit of open files (ulimit -n)'],
  [/EISDIR|Is a directory|EIO|Input\/output error|Corruption/i, restore],
];

export function openFailure(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  const { code, detail = '' } = error;
  if (code === 'full') return new StoreError('full', 'make room for the data directory', error);
  if (code === 'locked' || code === 'closed') return error;
  const remedy = remedies.find(([words]) => words.test(detail))?.[1];
  return new StoreError('cannot-open', remedy ? `${detail}: ${remedy}` : detail, error);
}

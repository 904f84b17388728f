/** DYN.UPLOAD: receives a file for DYN.LOAD from a client that has no access to the node's disk. */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Command, Handler } from '../core/command.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';
import { TemporaryFile } from '../replay/temporary-file.ts';
import type { Session } from '../session/session.ts';

interface Upload {
  readonly file: TemporaryFile;
  readonly cancelCleanup: () => void;
  bytes: number;
}

const uploads = new WeakMap<Session, Upload>();

/** Detaches the connection's upload. The caller must remove the file. */
export function takeUpload(session: Session): TemporaryFile | undefined {
  const found = uploads.get(session);
  uploads.delete(session);
  found?.cancelCleanup();
  return found?.file;
}

/** The offset detects a missing piece, for example after the client has reconnected. */
const upload: Handler = async ({ deps, session }, args) => {
  const offset = parseClampedInteger(argument(args, 1));
  const bytes = ownedCopy(argument(args, 2));
  const discard = (): void => void takeUpload(session)?.remove();
  if (offset === 0 && !session.isDisconnected) {
    discard();
    const file = new TemporaryFile(deps);
    uploads.set(session, { file, cancelCleanup: session.onDisconnect(discard), bytes: 0 });
  }
  const current = uploads.get(session);
  try {
    if (current?.bytes !== offset)
      throw new RedisError('ERR the offset is not the end of the upload; start again from 0');
    await current.file.append(bytes);
  } catch (error) {
    discard();
    throw error;
  }
  current.bytes += bytes.length;
  return current.bytes;
};

export const uploadCommand: Command = {
  group: 'dynamo',
  since: '0.3.0',
  name: 'dyn.upload',
  arity: 3,
  flags: ['write', 'denyoom', 'admin', 'noscript', 'no_multi'],
  summary: 'Send a piece of a file for DYN.LOAD UPLOAD',
  syntax: 'offset bytes',
  handler: upload,
};

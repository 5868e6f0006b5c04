/** What in a data directory is Relevo's, and whether this user may write to it. */
import { readdirSync, statSync } from 'node:fs';
import { quoteForShell } from '@relevo/base/shell-words';

/** The directory that a file system keeps at its root for `fsck`. Only root can read it. */
export const LOST_AND_FOUND_DIRECTORY_NAME = 'lost+found';

/** The names in a data directory, which may be the root of a file system. */
export const listDataDirectory = (directory: string): string[] =>
  readdirSync(directory).filter((name) => name !== LOST_AND_FOUND_DIRECTORY_NAME);

/** Says that `path` belongs to another user, and how to take over the data directory that it is in. */
export function wrongFileOwnerMessage(path: string, directory: string): string {
  const { uid, gid } = statSync(path);
  const own = `${process.getuid?.()}:${process.getgid?.()}`;
  const cause = uid === 0 && path !== directory ? ', as after a start with sudo' : '';
  return (
    `user ${own} cannot write to ${path}, which belongs to ${uid}:${gid}${cause}: change the owner ` +
    `(chown -R ${own} ${quoteForShell(directory)})`
  );
}

/** Paths on a simulated disk, and the errors that they cause. */
import { DiskError } from '@relevo/base/ports';
import { utf8Encode } from '@relevo/base/bytes';

export const filePathSegments = (path: string): string[] =>
  path.split('/').filter((part) => part !== '' && part !== '.');

/** The longest file name that common file systems allow. */
const NAME_BYTES_MAX = 255;

/** Checks a name that will be created. */
export function checkFileName(path: string, name: string): void {
  const { length } = utf8Encode(name);
  if (length <= NAME_BYTES_MAX) return;
  throw new DiskError(
    'IO',
    path,
    `ENAMETOOLONG: a name in ${path} has ${length} bytes; the limit is ${NAME_BYTES_MAX}`,
  );
}

export const diskPathNotFoundError = (path: string): DiskError =>
  new DiskError('NOT_FOUND', path, `${path} does not exist`);

/** Syncs a `FileHandle` through its descriptor, because the handles of Yarn's Plug'n'Play cannot sync themselves. */
import { fdatasync, fsync } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { promisify } from 'node:util';

export const fdatasyncFile = (file: FileHandle): Promise<void> => promisify(fdatasync)(file.fd);

export const fsyncFile = (file: FileHandle): Promise<void> => promisify(fsync)(file.fd);

/** A place for the file sink, which tests read without the connector. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

export interface FileStore {
  /** The settings of a sink that writes below `folder`. */
  sink(folder: string): { readonly kind: string };
  /** A local directory with all that is below `folder`. */
  download(folder: string): Promise<string>;
  /** SIGKILL, and a new start. */
  readonly crash?: () => Promise<void>;
  readonly kill?: () => Promise<unknown>;
}

export const localStore = (directory: string): FileStore => ({
  sink: (folder) => ({ kind: 'files', path: join(directory, folder) }),
  download: async (folder) => join(directory, folder),
});

/** At any depth, sorted. */
export const filesIn = (directory: string): string[] =>
  (existsSync(directory) ? readdirSync(directory, { recursive: true, encoding: 'utf8' }) : [])
    .map((name) => join(directory, name))
    .filter((path) => statSync(path).isFile())
    .sort();

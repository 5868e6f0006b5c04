/**
 * All stores of an instance in one LevelDB, so that they share its memory and its syncs. An instance takes the first of the
 * folders 0, 1, … that no other has locked.
 *
 *   !id                         the id of the storage
 *   #CHANGELOG/PARTITION        the position, as JSON
 *   .CHANGELOG/PARTITION/KEY    an entry
 */
import { randomUUID } from 'node:crypto';
import { chmod, mkdir, stat } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { MODE_OF_OTHERS, PRIVATE_DIRECTORY_MODE } from '@relevo/base/file-modes';
import type { Logger } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client';
import type { ClassicLevel } from 'classic-level';
import { findCorruptLevelDbFile } from './leveldb-check.ts';
import type { LevelDbCheckDeps } from './leveldb-check.ts';
import type {
  StateStoreWrite,
  ChangelogPosition,
  KeyRange,
  LocalStateStore,
  StateStoreBackend,
} from './local-store.ts';

const INSTANCES_MAX = 1_000;
const KEYS_IN_MEMORY_MAX = 20_000;
const DURABLE = { sync: true };

type DiskDeps = LevelDbCheckDeps & { readonly logger: Pick<Logger, 'warn'> };

/** LevelDB is native code, so it is loaded only when needed, and in a way that users' bundlers do not follow. */
export function loadLevelDb(): typeof ClassicLevel {
  const load = createRequire(import.meta.url) as (name: string) => {
    ClassicLevel: typeof ClassicLevel;
  };
  return load('classic-level').ClassicLevel;
}

/** Opens the LevelDB. Deletes the stores that are not in `changelogIds`, and all stores if a file is damaged. */
export async function openLevelDbStateStorage(
  directory: string,
  changelogIds: readonly string[],
  deps: DiskDeps,
): Promise<StateStoreBackend> {
  await makePrivate(directory, deps).catch((cause: unknown) => {
    throw storageError({ location: resolve(directory) }, cause);
  });
  const db = await openFirstFree(directory, deps);
  try {
    const id = db.getSync('!id') ?? randomUUID().slice(0, 8);
    await db.put('!id', id);
    for (const key of await db.keys({ gt: '#', lt: '$' }).all()) {
      if (!changelogIds.some((each) => key.startsWith(`#${each}/`)))
        await new DiskStore(db, key.slice(1)).clear();
    }
    return {
      id,
      open: (changelogId, partition) => new DiskStore(db, `${changelogId}/${partition}`),
      // Keep the store on disk, so that only newer changes are read if the partition comes back.
      release: () => undefined,
      close: () => db.close(),
    };
  } catch (cause) {
    await db.close();
    throw storageError(db, cause);
  }
}

/** LevelDB's files cannot be given a mode, so their folder keeps other users out, also if it exists already. */
async function makePrivate(directory: string, { logger }: DiskDeps): Promise<void> {
  await mkdir(directory, { recursive: true, mode: PRIVATE_DIRECTORY_MODE });
  const { mode } = await stat(directory);
  if ((mode & MODE_OF_OTHERS) === 0) return;
  // Only the owner may do this, and a container may have got another user id since.
  await chmod(directory, mode & ~MODE_OF_OTHERS).catch((error: unknown) =>
    logger.warn('other users can read the local state: close its folder with chmod o=', {
      directory,
      why: errorMessageOf(error),
    }),
  );
}

async function openFirstFree(directory: string, deps: DiskDeps): Promise<ClassicLevel> {
  const LevelDb = loadLevelDb();
  for (let folder = 0; ; folder++) {
    const location = resolve(directory, String(folder));
    try {
      const why = await findCorruptLevelDbFile(location, deps);
      if (why !== undefined) {
        // A database that another instance is writing can look damaged. This call is still safe,
        // because `destroy` fails while that instance holds LevelDB's lock.
        await LevelDb.destroy(location);
        deps.logger.warn('the local state is damaged, rebuilding it from the changelogs', {
          location,
          why,
        });
      }
      const db = new LevelDb(location);
      await db.open();
      return db;
    } catch (error) {
      const cause = error instanceof Error ? (error.cause ?? error) : error;
      const isLocked = Reflect.get(Object(cause), 'code') === 'LEVEL_LOCKED';
      if (!isLocked || folder === INSTANCES_MAX) throw storageError({ location }, cause);
    }
  }
}

const storageError = ({ location }: Pick<ClassicLevel, 'location'>, cause: unknown): RelevoError =>
  new RelevoError(
    'STORAGE_ERROR',
    `cannot use the state in ${location}: ${errorMessageOf(cause)}; check stateDir and its disk, or delete the folder: it is rebuilt from the changelogs`,
    { cause },
  );

class DiskStore implements LocalStateStore {
  readonly keysInMemoryMax = KEYS_IN_MEMORY_MAX;
  readonly #db: ClassicLevel;
  readonly #positionKey: string;
  readonly #prefix: string;
  readonly #end: string;

  constructor(db: ClassicLevel, name: string) {
    this.#db = db;
    this.#positionKey = `#${name}`;
    this.#prefix = `.${name}/`;
    this.#end = `.${name}0`;
  }

  position(): ChangelogPosition | undefined {
    const text = this.#read(this.#positionKey);
    return text === undefined ? undefined : JSON.parse(text);
  }

  get(key: string): string | undefined {
    return this.#read(this.#stored(key));
  }

  async keys({ after, before }: KeyRange, limit: number): Promise<readonly string[]> {
    const from = after === undefined ? { gte: this.#prefix } : { gt: this.#stored(after) };
    const lt = before === undefined ? this.#end : this.#stored(before);
    const keys = await this.#db
      .keys({ ...from, lt, limit })
      .all()
      .catch(this.#fail);
    return keys.map((key) => unescaped(key.slice(this.#prefix.length)));
  }

  async write(changes: readonly StateStoreWrite[], position: ChangelogPosition): Promise<void> {
    const batch = this.#db.batch();
    for (const { key, value } of changes) {
      if (value === null) batch.del(this.#stored(key));
      else batch.put(this.#stored(key), value);
    }
    await batch.put(this.#positionKey, JSON.stringify(position)).write(DURABLE).catch(this.#fail);
  }

  async clear(): Promise<void> {
    await this.#db.del(this.#positionKey, DURABLE).catch(this.#fail);
    await this.#db.clear({ gte: this.#prefix, lt: this.#end }).catch(this.#fail);
  }

  #stored(key: string): string {
    return this.#prefix + escaped(key);
  }

  #read(key: string): string | undefined {
    try {
      return this.#db.getSync(key);
    } catch (error) {
      return this.#fail(error);
    }
  }

  readonly #fail = (cause: unknown): never => {
    throw storageError(this.#db, cause);
  };
}

/**
 * Makes keys ASCII, in the same order. LevelDB would sort them by UTF-8, and JavaScript by UTF-16. Also, `getSync` of
 * classic-level 3.0 cuts a key short if a character of several bytes straddles the end of its buffer.
 */
const escaped = (key: string): string =>
  /[~-\uffff]/.test(key)
    ? key.replaceAll(
        /[~-\uffff]/g,
        (unit) => `~${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
      )
    : key;

const unescaped = (key: string): string =>
  key.replaceAll(/~(.{4})/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));

/**
 * Damages files of a broker: partition logs, the quorum's files, or those of the data directory
 * itself.
 */
import { QUORUM_DIRECTORY } from '@relevo/log/files/file-names';
import { journalNumber } from '@relevo/log/journal/journal-reader';
import { SECTOR_BYTES } from '../world/simulated-file-tree.ts';
import type { Prng } from '../world/prng.ts';
import type { DiskFault, SimulatedDisk } from '../world/simulated-disk.ts';

export type FileDamage =
  | 'bitFlip'
  | 'zeroedSector'
  | 'lostTail'
  | 'vanishedFile'
  | 'misdirectedWrite';

/** The part of a broker's data that a file belongs to. `directory` means the data directory's metadata files. */
export type DataFileCategory = 'partition' | 'journal' | 'quorum' | 'directory';

interface Found {
  readonly path: string;
  readonly owner: DataFileCategory;
}

/** A weighted list for picking the kind of file to damage. Partition files come up most often. */
const OWNERS: readonly DataFileCategory[] = [
  ...(['partition', 'partition', 'partition', 'partition', 'partition'] as const),
  ...(['journal', 'journal', 'quorum', 'quorum', 'directory'] as const),
];

function filesOf(disk: SimulatedDisk, root: string): Found[] {
  if (disk.lookup(root) === undefined) return [];
  return disk.list(root).flatMap(({ name, directory }): Found[] => {
    const path = `${root}/${name}`;
    if (journalNumber(name) !== undefined) return [{ path, owner: 'journal' }];
    if (!directory) return name === '.lock' ? [] : [{ path, owner: 'directory' }];
    const owner = name === QUORUM_DIRECTORY ? 'quorum' : 'partition';
    return disk
      .list(path)
      .filter((entry) => !entry.directory)
      .map((entry): Found => ({ path: `${path}/${entry.name}`, owner }));
  });
}

export interface DamagedFile {
  readonly path: string;
  readonly owner: DataFileCategory;
  readonly what: string;
}

/** Damages one file, durably. Returns undefined if there is none. */
export function damageFile(
  disk: SimulatedDisk,
  root: string,
  injury: FileDamage,
  prng: Prng,
): DamagedFile | undefined {
  const all = filesOf(disk, root).filter(({ path }) => disk.contents(path).length > 0);
  const wanted = prng.pick(OWNERS);
  const owned = all.filter(({ owner }) => owner === wanted);
  // Prefer logs: other files can be rebuilt from them.
  const logs = owned.filter(({ path }) => path.endsWith('.log'));
  const found = logs.length > 0 && prng.chance(0.6) ? logs : owned;
  if (found.length === 0) return undefined;
  const { path, owner } = prng.pick(found);
  return { path, owner, what: applyInjury(disk, path, injury, prng) };
}

function applyInjury(disk: SimulatedDisk, path: string, injury: FileDamage, prng: Prng): string {
  const { length } = disk.contents(path);
  switch (injury) {
    case 'bitFlip': {
      const at = prng.integer(0, length - 1);
      disk.flipBit(path, at, prng.integer(0, 7));
      return `a bit of byte ${at} of ${length}`;
    }
    case 'zeroedSector': {
      const sector = prng.integer(0, Math.ceil(length / SECTOR_BYTES) - 1) * SECTOR_BYTES;
      disk.overwrite(path, new Uint8Array(Math.min(SECTOR_BYTES, length - sector)), sector);
      return `the sector at ${sector} of ${length}`;
    }
    case 'misdirectedWrite': {
      const sector = (): number =>
        prng.integer(0, Math.ceil(length / SECTOR_BYTES) - 1) * SECTOR_BYTES;
      const [from, to] = [sector(), sector()];
      disk.overwrite(path, disk.contents(path).subarray(from, from + SECTOR_BYTES), to);
      return `the sector at ${from} over that at ${to} of ${length}`;
    }
    case 'lostTail': {
      const size = prng.integer(0, length - 1);
      disk.shorten(path, size);
      return `all from ${size} on of ${length}`;
    }
    case 'vanishedFile': {
      const port = disk.port();
      port.remove(path);
      port.syncDirectoryNow(path.slice(0, path.lastIndexOf('/')));
      return 'the whole file';
    }
  }
}

/** Deletes the directory of a random partition or of the quorum, and returns its name. */
export function deleteRandomDataSubdirectory(
  disk: SimulatedDisk,
  root: string,
  prng: Prng,
): string | undefined {
  if (disk.lookup(root) === undefined) return undefined;
  const names = disk
    .list(root)
    .filter((entry) => entry.directory && !/\.(set-aside|deleted)$/.test(entry.name))
    .map(({ name }) => name);
  if (names.length === 0) return undefined;
  const name = prng.pick(names);
  const port = disk.port();
  port.removeTree(`${root}/${name}`);
  port.syncDirectoryNow(root);
  return name;
}

/** Picks a random fsync fault: the files that it hits, its error code, and how often it occurs. */
export function drawFsyncFault(prng: Prng): Pick<DiskFault, 'path' | 'code' | 'times'> {
  const path = prng.pick([/-\d+\/\d+\.log$/, /-\d+\/\d+\.log$/, /\/journal\./, /\/quorum\//, /./]);
  return { path, code: prng.pick(['IO', 'IO', 'FULL']), times: prng.integer(1, 3) };
}

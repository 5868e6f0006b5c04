/** What can happen to the disk of a voter that is down. */
import type { SimulatedDirectoryInode } from '../world/simulated-file-tree.ts';
import { SECTOR_BYTES } from '../world/simulated-file-tree.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulatedDisk } from '../world/simulated-disk.ts';

export type VoterDamage =
  | 'zeroed'
  | 'truncated'
  | 'emptied'
  | 'removed'
  | 'flipped'
  | 'directory'
  | 'wiped'
  | 'older'
  /** Only the quorum's directory is replaced by an older copy. The voter can detect that by itself. */
  | 'olderQuorum'
  /** The quorum's directory and the file `quorum-voter` are both older copies. Only other voters can detect that. */
  | 'olderVoter';

const INJURIES: readonly Exclude<VoterDamage, 'olderVoter'>[] = [
  ...(['zeroed', 'zeroed', 'truncated', 'truncated', 'emptied', 'removed'] as const),
  ...(['flipped', 'directory', 'wiped', 'older', 'olderQuorum'] as const),
];

/** Damages the quorum's files on disk, durably. The seed decides how and where. */
export function damageVoterDisk(
  disk: SimulatedDisk,
  root: string,
  older: SimulatedDirectoryInode,
  prng: Prng,
): VoterDamage {
  const injury = prng.pick(INJURIES);
  const quorum = `${root}/quorum`;
  switch (injury) {
    case 'wiped':
      disk.wipe();
      return injury;
    case 'older':
      disk.restore(older);
      return injury;
    case 'olderQuorum': {
      const hasNote = prng.chance(0.5);
      restoreQuorum(disk, root, older, hasNote ? [`${root}/quorum-voter`] : []);
      return hasNote ? 'olderVoter' : 'olderQuorum';
    }
    case 'directory':
      disk.port().removeTree(quorum);
      break;
    default:
      damageFile(disk, quorum, injury, prng);
  }
  disk.port().syncDirectoryNow(root);
  return injury;
}

/** Rolls the quorum's directory, and the files listed in `more`, back to the disk snapshot `older`. */
function restoreQuorum(
  disk: SimulatedDisk,
  root: string,
  older: SimulatedDirectoryInode,
  more: readonly string[],
): void {
  const port = disk.port();
  const quorum = `${root}/quorum`;
  const now = disk.snapshot();
  disk.restore(older);
  const files = [...port.list(quorum).map(({ name }) => `${quorum}/${name}`), ...more].map(
    (path) => [path, disk.contents(path).slice()] as const,
  );
  disk.restore(now);
  port.removeTree(quorum);
  port.makeDirectory(quorum);
  for (const [path, bytes] of files) {
    const file = port.open(path, 'create');
    file.truncate(0);
    file.write(bytes, 0);
    file.datasyncNow();
    file.close();
  }
  port.syncDirectoryNow(quorum);
  port.syncDirectoryNow(root);
}

/** Damages one of the quorum's files. It prefers log segments, whose last entries can vanish without a trace. */
function damageFile(
  disk: SimulatedDisk,
  directory: string,
  injury: 'zeroed' | 'truncated' | 'emptied' | 'removed' | 'flipped',
  prng: Prng,
): void {
  const port = disk.port();
  const names = port.list(directory).map(({ name }) => name);
  const logs = names.filter((name) => name.endsWith('.log'));
  const name = prng.pick(logs.length > 0 && prng.chance(0.7) ? logs : names);
  const path = `${directory}/${name}`;
  const size = disk.contents(path).length;
  if (injury === 'removed') {
    port.remove(path);
    port.syncDirectoryNow(directory);
    return;
  }
  if (injury === 'flipped') {
    if (size > 0) disk.flipBit(path, prng.integer(0, size - 1), prng.integer(0, 7));
    return;
  }
  const file = port.open(path, 'existing');
  if (injury === 'zeroed') {
    const sector = prng.integer(0, Math.max(0, Math.ceil(size / SECTOR_BYTES) - 1)) * SECTOR_BYTES;
    file.write(new Uint8Array(Math.min(SECTOR_BYTES, size - sector)), sector);
  } else {
    file.truncate(injury === 'emptied' ? 0 : prng.integer(0, size));
  }
  file.datasyncNow();
  file.close();
}

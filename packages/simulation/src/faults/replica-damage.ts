/** Damages a replica's synced files, as a failing disk or an operator's mistake would. */
import {
  storedBatchesInFile,
  replicaDirectoryOf,
  segmentBatches,
} from '../checkers/replica-checker.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import { simulatedBrokerHost } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';

export type ReplicaDamage =
  /** Flips a CRC-protected bit in one of the last batches, which are those that log recovery reads. */
  | 'bitFlip'
  /** Overwrites the start of one batch with zeros: 512 bytes, or the whole batch if it is shorter. */
  | 'lostSector'
  /** Removes the replica's directory. */
  | 'lostDirectory';

/** Where the part of a batch that the CRC covers begins. */
export const BATCH_CRC_START_BYTE = 21;

const LAST_BATCHES = 5;
const SECTOR_BYTES = 512;

/** Damages a replica of partition `name`, and describes the damage. Undefined if its files have no batches. */
export function damageReplica(
  replica: ReplicaOnDisk,
  name: string,
  injury: ReplicaDamage,
  prng: Prng,
): string | undefined {
  const { disk, dataDir } = replica;
  const directory = replicaDirectoryOf(dataDir, name);
  const batches = segmentBatches(disk, dataDir, name);
  const batch = batches.length === 0 ? undefined : prng.pick(batches.slice(-LAST_BATCHES));
  if (batch === undefined || disk.lookup(directory) === undefined) return undefined;
  if (injury === 'lostDirectory') {
    const port = disk.port();
    port.rename(directory, `${dataDir}/lost-and-found-${prng.integer(0, 2 ** 30)}`);
    port.syncDirectoryNow(dataDir);
    return `lost the directory of ${name}`;
  }
  if (injury === 'lostSector') {
    const { file, position, bytes, baseOffset } = prng.pick(batches);
    const zeros = new Uint8Array(Math.min(SECTOR_BYTES, bytes.length));
    disk.overwrite(`${directory}/${file}`, zeros, position);
    return `lost a sector of ${name} at byte ${position} of ${file} (offset ${baseOffset})`;
  }
  const at = batch.position + prng.integer(BATCH_CRC_START_BYTE, batch.bytes.length - 1);
  disk.flipBit(`${directory}/${batch.file}`, at, prng.integer(0, 7));
  return `flipped a bit of ${name} at byte ${at} of ${batch.file} (offset ${batch.baseOffset})`;
}

/** Flips one bit in any batch of a replica. `bytesOf`: the first and the last byte of the batch that may be hit. */
export function flipBitInBatch(
  cluster: InvariantCheckedCluster,
  id: number,
  name: string,
  prng: Prng,
  bytesOf = (length: number): readonly [number, number] => [0, length - 1],
): void {
  const { disk, dataDir } = cluster.replica(id);
  const { position, bytes, file, baseOffset } = prng.pick(segmentBatches(disk, dataDir, name));
  const [at, bit] = [prng.integer(...bytesOf(bytes.length)), prng.integer(0, 7)];
  cluster.damage.markCorrupted(id);
  disk.flipBit(`${replicaDirectoryOf(dataDir, name)}/${file}`, position + at, bit);
  cluster.world.note(
    'flip',
    simulatedBrokerHost(id),
    `bit ${bit} of byte ${at} of the batch ${name}@${baseOffset}`,
  );
}

/** Whether the replica's directory exists, and each of its segments consists of whole batches. */
export function isReplicaIntact({ disk, dataDir }: ReplicaOnDisk, name: string): boolean {
  const directory = replicaDirectoryOf(dataDir, name);
  if (disk.lookup(directory) === undefined) return false;
  return disk.list(directory).every(({ name: file }) => {
    if (!file.endsWith('.log')) return true;
    const bytes = disk.contents(`${directory}/${file}`);
    const last = storedBatchesInFile(bytes, file).at(-1);
    return bytes.length === (last === undefined ? 0 : last.position + last.bytes.length);
  });
}

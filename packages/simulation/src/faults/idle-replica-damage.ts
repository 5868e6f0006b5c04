/** Damages the files that an idle replica has closed, while its broker runs. */
import { defined } from '@relevo/base/assert';
import type { Partition } from '@relevo/replicas/partition';
import { expectDamageDetected } from '../checkers/quiet-checker.ts';
import { replicaDirectoryOf, segmentBatches } from '../checkers/replica-checker.ts';
import type { InvariantCheckedCluster } from '../cluster/checked-cluster.ts';
import type { Prng } from '../world/prng.ts';
import { BATCH_CRC_START_BYTE } from './replica-damage.ts';

export const IDLE_REPLICA_DAMAGE = [
  'lost directory',
  'lost segment',
  'cut segment',
  'flipped bit in the last batch',
  'flipped bit in any batch',
] as const;

/** Damages an idle replica's files. Returns false if they have no records to damage. */
export function damageIdleReplica(
  cluster: InvariantCheckedCluster,
  id: number,
  replica: Partition,
  injury: (typeof IDLE_REPLICA_DAMAGE)[number],
  prng: Prng,
): boolean {
  const { disk, dataDir } = cluster.replica(id);
  const { name, log } = replica;
  const directory = replicaDirectoryOf(dataDir, name);
  if (disk.lookup(directory) === undefined) return false;
  const batches = segmentBatches(disk, dataDir, name).filter(
    ({ baseOffset }) => baseOffset >= log.localLogStartOffset,
  );
  if (batches.length === 0) return false;
  const batch = prng.pick(injury === 'flipped bit in the last batch' ? batches.slice(-1) : batches);
  const path = `${directory}/${batch.file}`;
  const within = prng.integer(BATCH_CRC_START_BYTE, batch.bytes.length - 1);
  let isFoundAtWaking = true;
  cluster.damage.markCorrupted(id);
  if (injury === 'lost directory') disk.port().removeTree(directory);
  else if (injury === 'lost segment') disk.port().remove(path);
  else if (injury === 'cut segment') disk.shorten(path, batch.position + prng.pick([0, within]));
  else {
    disk.flipBit(path, batch.position + within, prng.integer(0, 7));
    const active = defined(log.segments.at(-1), 'the active segment');
    isFoundAtWaking = batch.lastOffset + 1 === log.logEndOffset && active.sizeBytes > 0;
  }
  cluster.world.note('injury', cluster.hostOf(id), `${injury}: ${name}@${batch.baseOffset}`);
  cluster.world.count(`quiet: ${injury}`);
  if (isFoundAtWaking) void expectDamageDetected(cluster, id, replica);
  return true;
}

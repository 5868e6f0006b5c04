/**
 * Fences the clients of the old cluster in a restored one. The fences are records that follow the
 * restore point's own in the coordinators' logs. Leaders load both before they lead, so no
 * coordinator ever serves without them, not even after a failover.
 */
import { inParallel, isLost } from '@relevo/archive/objects';
import type { ObjectBuilder } from '@relevo/archive/objects';
import { addBlock } from '@relevo/archive/range-writer';
import { leaderEpoch, offset, uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { RestoredGroups, fenceProducers } from '@relevo/coordination/restore-fences';
import type { CoordinatorRecord } from '@relevo/coordination/shard';
import { TransactionTable } from '@relevo/coordination/transactions/transaction-table';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import { groupSettingsOf } from '../config/group-config.ts';
import { ImageCatalog } from '../coordinators/image-catalog.ts';
import type { ArchiveDeps } from './archive-deps.ts';
import { committingIn, replayBackup } from './stored-points.ts';

/** A batch of fences ends with the record that passes this size. */
const BATCH_BYTES = 256 * 1024;

export interface Fences {
  /** The records to add to each of the coordinators' partitions. */
  readonly records: ReadonlyMap<PartitionBackup, readonly CoordinatorRecord[]>;
  /** The producers whose commit was decided. Undefined if damage hides some of them. */
  readonly committed: readonly number[] | undefined;
  readonly warnings: readonly string[];
}

/** Reads the coordinators' logs in a restore point, whose cluster image is `source`. */
export async function fencesFor(
  deps: ArchiveDeps,
  source: ClusterImage,
  backups: readonly PartitionBackup[],
): Promise<Fences> {
  const wallMs = deps.clock.wallMs();
  const records = new Map<PartitionBackup, CoordinatorRecord[]>();
  const warnings: string[] = [];
  let committed: number[] | undefined = [];
  await inParallel(backups, async (backup) => {
    const topic = source.topicsById.get(uuid(backup.topicId));
    if (topic?.internal !== true) return;
    try {
      if (topic.name === TRANSACTIONS_TOPIC) {
        const table = new TransactionTable();
        await replayBackup(deps, backup, table);
        records.set(backup, fenceProducers(table, wallMs));
        committed = committed?.concat(committingIn(table));
      } else if (topic.name === GROUPS_TOPIC) {
        const groups = new RestoredGroups(
          groupSettingsOf(deps.settings.current),
          new ImageCatalog(() => source),
        );
        await replayBackup(deps, backup, groups);
        records.set(backup, [...groups.fenceMembers(wallMs)]);
      }
    } catch (error) {
      // The damaged partition cannot be loaded either, but the other partitions can.
      if (!isLost(error)) throw error;
      if (topic.name === TRANSACTIONS_TOPIC) committed = undefined;
      warnings.push(
        `the clients of ${topic.name}-${backup.partition} are not fenced, so stop them before you repair this: ${error.message}`,
      );
    }
  });
  return { records, committed, warnings };
}

/** Adds `records` to `object`, and returns a backup that ends with them. */
export function withRecords(
  { clock, crc32c }: ArchiveDeps,
  backup: PartitionBackup,
  records: readonly CoordinatorRecord[],
  object: ObjectBuilder,
): PartitionBackup {
  const wallMs = clock.wallMs();
  const builder = new BatchBuilder(1024);
  const tail = [...backup.tail];
  let { endOffset } = backup;
  for (const [at, { key, value }] of records.entries()) {
    builder.append(key, value, NO_HEADERS, wallMs);
    if (builder.sizeInBytes < BATCH_BYTES && at < records.length - 1) continue;
    const place = { baseOffset: offset(endOffset), leaderEpoch: leaderEpoch(backup.leaderEpoch) };
    const batches = builder.build(place, crc32c);
    const block = addBlock(object, { startOffset: endOffset, batches, aborted: [] }, wallMs);
    tail.push(block);
    endOffset = block.endOffset;
  }
  return { ...backup, tail, endOffset };
}

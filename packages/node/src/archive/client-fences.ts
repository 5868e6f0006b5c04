/**
 * After a cluster is restored from a backup, its earlier group members and transactional producers
 * must be fenced. This file appends records that fence them to the backups of `__consumer_offsets`
 * and `__transaction_state`, so the coordinators load those records before they serve any client.
 */
import {
  runWithConcurrencyLimit,
  isObjectMissingOrDamaged,
} from '@relevo/archive/archive-object-store-client';
import type { ArchiveObjectBuilder } from '@relevo/archive/archive-object-store-client';
import { addBatchBlockToObject } from '@relevo/archive/range-writer';
import { leaderEpoch, offset, uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import {
  RestoredGroups,
  producerFencingRecordsAfterRestore,
} from '@relevo/coordination/restore-fences';
import type { CoordinatorRecord } from '@relevo/coordination/shard';
import { TransactionTable } from '@relevo/coordination/transactions/transaction-table';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { PartitionBackup } from '@relevo/rpc/gen/cluster/archive-objects';
import { groupSettingsOf } from '../config/group-config.ts';
import { ConsumableTopicCatalog } from '../coordinators/image-catalog.ts';
import type { ArchiveDeps } from './archive-deps.ts';
import { committingProducerIdsInTable, replayCoordinatorBackup } from './stored-points.ts';

/** The records that fence old clients after a restore are written in batches of about this size. */
const BATCH_BYTES = 256 * 1024;

export interface RestoreFencingRecords {
  /** The records that fence old group members and producers, by the coordinator log to append them to. */
  readonly records: ReadonlyMap<PartitionBackup, readonly CoordinatorRecord[]>;
  /** The ids of producers whose transaction was committing. Undefined if the transaction log's backup is damaged. */
  readonly committed: readonly number[] | undefined;
  readonly warnings: readonly string[];
}

/** Builds the records that fence a backup's group members and producers. `source` is the backup's metadata. */
export async function buildRestoreFencingRecords(
  deps: ArchiveDeps,
  source: ClusterImage,
  backups: readonly PartitionBackup[],
): Promise<RestoreFencingRecords> {
  const wallMs = deps.clock.wallMs();
  const records = new Map<PartitionBackup, CoordinatorRecord[]>();
  const warnings: string[] = [];
  let committed: number[] | undefined = [];
  await runWithConcurrencyLimit(backups, async (backup) => {
    const topic = source.topicsById.get(uuid(backup.topicId));
    if (topic?.internal !== true) return;
    try {
      if (topic.name === TRANSACTIONS_TOPIC) {
        const table = new TransactionTable();
        await replayCoordinatorBackup(deps, backup, table);
        records.set(backup, producerFencingRecordsAfterRestore(table, wallMs));
        committed = committed?.concat(committingProducerIdsInTable(table));
      } else if (topic.name === GROUPS_TOPIC) {
        const groups = new RestoredGroups(
          groupSettingsOf(deps.settings.current),
          new ConsumableTopicCatalog(() => source),
        );
        await replayCoordinatorBackup(deps, backup, groups);
        records.set(backup, [...groups.fenceMembers(wallMs)]);
      }
    } catch (error) {
      // If this partition's backup is damaged, only warn, so that the other partitions can still be
      // restored.
      if (!isObjectMissingOrDamaged(error)) throw error;
      if (topic.name === TRANSACTIONS_TOPIC) committed = undefined;
      warnings.push(
        `the clients of ${topic.name}-${backup.partition} are not fenced, so stop them before you repair this: ${error.message}`,
      );
    }
  });
  return { records, committed, warnings };
}

/** Returns a partition's backup with `records` appended. Their bytes go into `object`, which the caller uploads. */
export function appendRecordsToBackup(
  { clock, crc32c }: ArchiveDeps,
  backup: PartitionBackup,
  records: readonly CoordinatorRecord[],
  object: ArchiveObjectBuilder,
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
    const block = addBatchBlockToObject(
      object,
      { startOffset: endOffset, batches, aborted: [] },
      wallMs,
    );
    tail.push(block);
    endOffset = block.endOffset;
  }
  return { ...backup, tail, endOffset };
}

/** Starts producers near the maximum producer epoch, because no run is long enough to reach it otherwise. */
import { defined } from '@relevo/base/assert';
import type { Relevo } from '@relevo/client';
import {
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
} from '@relevo/kafka-protocol/coordinator-record';
import { transactionLogRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { transactionLogValue } from '@relevo/kafka-protocol/gen/transaction-log-value';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import type { InvariantCheckedCluster } from '../../cluster/checked-cluster.ts';
import type { Prng } from '../../world/prng.ts';

const LAST_EPOCH = 32_766;
const EPOCHS_LEFT_MAX = 8;
const APPEND = { origin: 'service', acks: -1, leaderEpoch: -1, timeoutMs: 5_000 } as const;

/** Appends a high epoch for each id to its coordinator's log, and restarts the brokers so that they load it. */
export async function forceHighProducerEpochs(
  cluster: InvariantCheckedCluster,
  client: Relevo,
  ids: readonly string[],
  prng: Prng,
): Promise<void> {
  const { recorder } = cluster;
  await Promise.all(
    ids.map((transactionalId) => client.producer({ transactionalId }).transaction(() => undefined)),
  );
  for (const { partition, states } of recorder.partitions.flatMap((name) =>
    recorder.appended(name),
  )) {
    const { partitions, at } = defined(cluster.leaderOf(partition), 'a coordinator has a leader');
    for (const { transactionalId, producerId, updatedMs } of states) {
      const producerEpoch = LAST_EPOCH - prng.integer(0, EPOCHS_LEFT_MAX);
      const value = transactionLogValue({
        producerId,
        producerEpoch,
        transactionLastUpdateTimestampMs: updatedMs,
      });
      const builder = new BatchBuilder();
      builder.append(
        encodeCoordinatorRecordKey(transactionLogRecord, { transactionalId }),
        encodeCoordinatorRecordValue(transactionLogRecord, value),
        NO_HEADERS,
        updatedMs,
      );
      await new Promise((done) => partitions.append(at, builder.build({}, crc32c), APPEND, done));
    }
  }
  await Promise.all(cluster.ids.map((id) => cluster.process(id).kill({ unsynced: 'keep' })));
  cluster.bootAll();
}

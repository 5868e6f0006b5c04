/** Reads jobs, dead letters and the coordinator's records from the recorded logs. */
import { utf8Decode } from '@relevo/base/bytes';
import { partitionName } from '@relevo/base/ids';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { DEAD_LETTER_HEADERS, DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import { shareSnapshotRecord, shareUpdateRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decodeRecords } from '@relevo/record/records';
import type { RecordView } from '@relevo/record/records';
import { SIMULATION_START_WALL_CLOCK_MS } from '../../world/simulated-process.ts';
import type { ObservedBatchAppend } from '../../checkers/log-recorder.ts';
import type {
  DeadLetter,
  LoggedJob,
  QueueLogContentsForCheck,
  StoredShareState,
} from './queue-history.ts';
import { DEAD_LETTER_TOPIC, JOBS_TOPIC } from './queue-context.ts';

/** Extracts jobs, dead letters and coordinator states from the logs. `topics` maps topic ids to names. */
export function parseQueueHistoryFromLogs(
  logs: ReadonlyMap<string, readonly ObservedBatchAppend[]>,
  topics: ReadonlyMap<string, string>,
): QueueLogContentsForCheck {
  const ofTopic = (topic: string) =>
    [...logs].filter(([name]) => name.startsWith(topic)).map(([, log]) => log);
  return {
    jobs: new Map(ofTopic(JOBS_TOPIC).flatMap((log) => [...jobsIn(log)])),
    deadLetters: ofTopic(DEAD_LETTER_TOPIC)
      .flat()
      .flatMap(({ bytes }) => decodeRecords(bytes).map(deadLetterOf)),
    states: ofTopic(SHARE_STATE_TOPIC)
      .flat()
      .flatMap((batch) => statesIn(batch, topics)),
  };
}

function* jobsIn(log: readonly ObservedBatchAppend[]): Generator<[string, LoggedJob]> {
  for (const batch of log.filter(({ marker }) => marker === undefined)) {
    const end = readBatchHeader(batch.bytes, 0).isTransactional
      ? log.find(
          ({ marker, producerId, offset }) =>
            marker !== undefined && producerId === batch.producerId && offset > batch.offset,
        )
      : batch;
    const committedMs = end === undefined || end.marker === 'abort' ? Infinity : end.replicatedMs;
    for (const record of decodeRecords(batch.bytes)) {
      const due = headerOf(record, DELIVER_AT_HEADER);
      const deliverAtMs = due === '' ? undefined : Number(due) - SIMULATION_START_WALL_CLOCK_MS;
      const job = {
        key: utf8TextOrEmpty(record.key),
        value: utf8TextOrEmpty(record.value),
        committedMs,
        deliverAtMs,
      };
      yield [`${batch.partition}@${record.offset}`, job];
    }
  }
}

function deadLetterOf(record: RecordView): DeadLetter {
  const field = (name: keyof typeof DEAD_LETTER_HEADERS): string =>
    headerOf(record, DEAD_LETTER_HEADERS[name]);
  return {
    job: `${field('topic')}-${field('partition')}@${field('offset')}`,
    value: utf8TextOrEmpty(record.value),
    attempts: Number(field('attempts')),
    reason: field('reason'),
  };
}

function statesIn(
  { bytes, writtenMs, replicatedMs }: ObservedBatchAppend,
  topics: ReadonlyMap<string, string>,
): StoredShareState[] {
  return decodeRecords(bytes).flatMap(({ key, value }) => {
    if (key === null || value === null) return [];
    const isUpdate = coordinatorRecordType(key) === shareUpdateRecord.type;
    if (!isUpdate && coordinatorRecordType(key) !== shareSnapshotRecord.type) return [];
    const { startOffset, leaderEpoch, stateEpoch } = isUpdate
      ? { ...decodeCoordinatorRecordValue(shareUpdateRecord, value), stateEpoch: undefined }
      : decodeCoordinatorRecordValue(shareSnapshotRecord, value);
    const at = decodeCoordinatorRecordKey(shareSnapshotRecord, key);
    const partition = partitionName(topics.get(at.topicId) ?? at.topicId, at.partition);
    return [{ partition, startOffset, leaderEpoch, stateEpoch, writtenMs, replicatedMs }];
  });
}

export const utf8TextOrEmpty = (bytes: Uint8Array | null | undefined): string =>
  utf8Decode(bytes ?? new Uint8Array(0));

const headerOf = ({ headers }: RecordView, wanted: string): string =>
  utf8TextOrEmpty(headers.find(([name]) => name === wanted)?.[1]);

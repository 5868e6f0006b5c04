/**
 * Refuses slips in a record that only its topic's metadata can show. The code is INVALID_RECORD, as
 * for a record that a broker refuses, so that a processor sends its input to the dead-letter topic.
 */
import type { RecordFieldInput } from '@relevo/record/batch-builder';
import type { TopicView } from '@relevo/client-connection/cluster-view';
import { RelevoError } from '@relevo/client-connection/errors';
import { partitionForKey } from './partitioner.ts';
import type { PartitionOrPartitioner } from './partitioner.ts';

export interface PossibleSlips {
  /** Whether this is a copy of a consumed record, whose `partition` may have been passed on by accident. */
  readonly isForwarded?: boolean;
  /** Whether the record has a key, and no field `value`. That is fine for a job, but is no order to delete. */
  readonly isValueOmitted?: boolean;
}

type Checked = PossibleSlips & PartitionOrPartitioner & { readonly key: RecordFieldInput };

export function refuseOmittedValue(topic: TopicView, record: PossibleSlips): void {
  if (record.isValueOmitted !== true || !topic.isCompacted) return;
  const message = `a record has no value, and topic "${topic.name}" is compacted; give it one, or send value: null to delete its key`;
  throw new RelevoError('INVALID_RECORD', message);
}

/** The key must be final, so a key with a schema needs its schema id. */
export function refuseOldPartition(topic: TopicView, record: Checked): void {
  if (record.isForwarded !== true || record.key === null) return;
  const count = topic.partitionCount;
  const right = record.choose?.(count) ?? partitionForKey(record.key, count);
  if (record.partition === right) return;
  const message =
    `a forwarded record has its old partition ${record.partition}, but its key belongs in partition ${right} of topic "${topic.name}"; ` +
    'send { ...record, topic, partition: undefined }, or leave out "offset" to keep the partition on purpose';
  throw new RelevoError('INVALID_RECORD', message);
}

/**
 * The records that a cluster restore adds to the coordinators' logs, to fence the clients of the
 * old cluster. What those clients did after the restore point is lost. If they could go on, they
 * would commit half a transaction, or the offsets of records that no longer exist.
 */
import { coordinatorRecordType } from '@relevo/kafka-protocol/coordinator-record';
import { groupMetadataRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { ClassicGroup } from './groups/classic-group.ts';
import { classicGroupRecord, decodeClassicGroupRecord } from './groups/classic-records.ts';
import { groupEpochRecord } from './groups/consumer-group-records.ts';
import { ConsumerGroupStateMachine } from './groups/consumer-group-state-machine.ts';
import type { GroupCoordinatorSettings } from './groups/group-settings.ts';
import {
  SHARE_RECORD_TYPES,
  replayShareRecord,
  shareEpochRecord,
  shareMemberRecords,
} from './groups/share-group.ts';
import type { ShareGroup } from './groups/share-group.ts';
import type { TopicCatalog } from './groups/topic-catalog.ts';
import type { CoordinatorRecord } from './shard.ts';
import type { TransactionTable } from './transactions/transaction-table.ts';
import { fenceProducerPermanently } from './transactions/transitions.ts';

/**
 * How much a restore from a backup adds to each group epoch. Members rejoin under their old ids,
 * and must not be given an epoch that they already had after the backup was taken.
 */
const EPOCHS_PASSED = 10_000;

/** Returns records that fence all transactional producers, since a restore may have lost their latest writes. */
export const producerFencingRecordsAfterRestore = (
  table: TransactionTable,
  wallMs: number,
): CoordinatorRecord[] =>
  [...table.all].flatMap(([id, known]) =>
    table.recordsFor(id, fenceProducerPermanently(known, wallMs)),
  );

/** The groups and members in one partition of `__consumer_offsets` that was restored from a backup. */
export class RestoredGroups {
  readonly #consumers: ConsumerGroupStateMachine;
  readonly #classic = new Map<string, ClassicGroup | undefined>();
  readonly #shares = new Map<string, ShareGroup>();

  constructor(settings: GroupCoordinatorSettings, topics: TopicCatalog) {
    this.#consumers = new ConsumerGroupStateMachine(
      settings,
      { topics, hasOffset: () => true },
      () => true,
    );
  }

  replay(record: CoordinatorRecord): void {
    const type = coordinatorRecordType(record.key);
    if (type === groupMetadataRecord.type) {
      const { id, group } = decodeClassicGroupRecord(record);
      this.#classic.set(id, group);
    } else if (SHARE_RECORD_TYPES.has(type)) replayShareRecord(this.#shares, type, record, 0);
    else this.#consumers.replay(type, record);
  }

  /** Yields the log records that remove all members from the groups that were restored from a backup. */
  *fenceMembers(wallMs: number): Generator<CoordinatorRecord> {
    const now = { wallMs, monotonicMs: 0 };
    for (const group of this.#consumers.groups.values()) {
      const memberIds = [...group.members.keys()];
      yield* this.#consumers.removeMembers(group, memberIds, now, 'was removed by a restore')
        .records;
      yield groupEpochRecord(group.id, { epoch: group.epoch + EPOCHS_PASSED, topicsHash: 0 });
    }
    for (const group of this.#classic.values()) {
      if (group === undefined || group.members.size === 0) continue;
      const empty = new ClassicGroup(group.id);
      empty.generation = group.generation + 1;
      empty.protocolType = group.protocolType;
      empty.restore(wallMs);
      yield classicGroupRecord(empty);
    }
    for (const { id, epoch, members } of this.#shares.values()) {
      for (const memberId of members.keys()) yield* shareMemberRecords(id, memberId);
      yield shareEpochRecord(id, epoch + EPOCHS_PASSED);
    }
  }
}

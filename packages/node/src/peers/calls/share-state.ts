/** Calls to the coordinators that store the state of queues. */
import type {
  ShareCoordinatorCalls,
  SharePartitionId,
} from '@relevo/coordination/shares/share-calls';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { FINISHED_JOB_STATES } from '@relevo/domain/queue-headers';
import { PARTITION_ADDRESS_SCHEMA } from './common.ts';
import {
  array,
  boolean,
  bytes,
  nothing,
  number,
  object,
  oneOf,
  optional,
  string,
} from './schema.ts';
import type { BrokerCallFieldSchemas } from './schema.ts';
import { defineCoordinatorShardCall } from './shard-call.ts';
import type { CoordinatorShardCall } from './shard-call.ts';

export const SHARE_PARTITION_ID_WIRE_FIELDS: BrokerCallFieldSchemas<SharePartitionId> = {
  group: string,
  ...PARTITION_ADDRESS_SCHEMA,
};
export const JOB_STATUS_WIRE_FIELDS: BrokerCallFieldSchemas<JobStatus> = {
  state: oneOf('accepted', 'delayed', 'done', 'failed', 'held', 'unknown', 'waiting'),
  deliveryCount: number,
  isCancelled: optional(boolean),
  isDeleted: optional(boolean),
  mayHaveFailed: optional(boolean),
  deliverAtMs: optional(number),
  member: optional(string),
  progress: optional(bytes),
  result: optional(bytes),
  error: optional(string),
  finishedAtMs: optional(number),
  copy: optional(object({ offset: number, isCommitted: boolean })),
};

const opener = { ...SHARE_PARTITION_ID_WIRE_FIELDS, leaderEpoch: number, writerId: string };
const writer = { ...opener, stateEpoch: number };
const range = object({
  state: oneOf('acquired', 'archiving', 'available'),
  deliveryCount: number,
  isDue: optional(boolean),
  firstOffset: number,
  lastOffset: number,
});
const state = {
  window: object({ startOffset: number, endOffset: number, ranges: array(range) }),
  claimants: optional(array(object({ memberId: string, sinceEpoch: number }))),
  deadLetters: optional(
    object({
      ...PARTITION_ADDRESS_SCHEMA,
      producerId: number,
      sequence: number,
      offsets: array(number),
    }),
  ),
};
const pages = array(object({ page: number, jobs: bytes, delays: optional(bytes) }));
const event = object({
  type: oneOf('accepted', 'done', 'error', 'failed', 'progress', 'rejected'),
  cancellation: optional(oneOf('cancelled', 'cancelling')),
  offset: number,
  deliveryCount: number,
  data: optional(bytes),
});
const starts = array(object({ ...PARTITION_ADDRESS_SCHEMA, startOffset: number }));

export const SHARE_COORDINATOR_CALL: CoordinatorShardCall<ShareCoordinatorCalls> =
  defineCoordinatorShardCall(SHARE_STATE_TOPIC, {
    open: [
      object({ ...opener, startOffset: optional(number), logStartOffset: optional(number) }),
      object({
        state: optional(
          object({
            ...state,
            stateEpoch: number,
            pageCount: number,
            cancelled: optional(array(number)),
            deletedCount: optional(number),
          }),
        ),
      }),
    ],
    pages: [object({ ...writer, fromPage: number }), pages],
    write: [
      object({
        ...writer,
        ...state,
        sequence: number,
        resultRetentionMs: number,
        pages,
        events: array(event),
        deleted: optional(
          array(object({ firstOffset: number, lastOffset: number, isListed: boolean })),
        ),
      }),
      nothing,
    ],
    check: [object(writer), nothing],
    histories: [
      object({ ...SHARE_PARTITION_ID_WIRE_FIELDS, offsets: array(number) }),
      array(
        object({ ...JOB_STATUS_WIRE_FIELDS, firstError: optional(string), isRejected: boolean }),
      ),
    ],
    admitCancellation: [object({ group: string }), nothing],
    failed: [
      object({
        group: string,
        topicIds: array(string),
        skip: number,
        limit: number,
        only: optional(
          object({
            partition: number,
            state: oneOf(...FINISHED_JOB_STATES),
            isDeleted: optional(boolean),
            from: number,
          }),
        ),
        logStarts: optional(starts),
      }),
      object({
        jobs: array(
          object({
            ...PARTITION_ADDRESS_SCHEMA,
            offset: number,
            attempts: number,
            error: string,
            isDeleted: optional(boolean),
          }),
        ),
        total: number,
      }),
    ],
    describe: [object({ group: string }), starts],
    reset: [object({ group: string, starts }), nothing],
    delete: [object({ group: string, topicIds: optional(array(string)) }), starts],
    linkCopies: 'local',
    withDeadLetters: 'local',
    stores: 'local',
    permitWait: 'local',
    storePermitWait: 'local',
    lowestOffsets: 'local',
  });

/** Appends dead letters on whichever broker leads their partition. */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { AclCallerIdentity } from '@relevo/base/rights';
import type { ClusterImage } from '@relevo/controller/image';
import { DEAD_LETTER_BYTES_MAX } from '@relevo/controller/cluster/size-limits';
import {
  DEAD_LETTER_HEADERS,
  DELIVER_AT_HEADER,
  KAFKA_DEAD_LETTER_HEADER_PREFIX,
  isQueueDeadLetterHeader,
} from '@relevo/domain/queue-headers';
import type { DeadLetterReason } from '@relevo/domain/queue-headers';
import type { InterBrokerCall, InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { APPEND_DEAD_LETTERS_CALL } from '@relevo/node/peers/calls/queues';
import type { HeaderInput } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import { RELAY_PRODUCER_RULES } from '@relevo/replicas/partition-io';
import type { PartitionAddress, PartitionIo } from '@relevo/replicas/partition-io';
import { leaderOf } from './partition-leaders.ts';

/**
 * The options for appending dead letters. `RELAY_PRODUCER_RULES` promises that sequence numbers
 * are never reused, so the log can deduplicate retries even after a cluster failover or a restore.
 */
const APPEND = {
  origin: 'client',
  producerRules: RELAY_PRODUCER_RULES,
  acks: -1,
  leaderEpoch: -1,
  timeoutMs: 5_000,
} as const;

export interface DeadLetterTopicAppenderDeps {
  readonly image: () => ClusterImage;
  readonly partitions: PartitionIo;
  readonly brokerCalls: InterBrokerCalls;
  readonly mayWrite: (actor: AclCallerIdentity, topic: string) => boolean;
}

interface Append extends PartitionAddress {
  readonly batch: Uint8Array;
}

export class DeadLetterTopicAppender {
  readonly #image: () => ClusterImage;
  readonly #mayWrite: DeadLetterTopicAppenderDeps['mayWrite'];
  readonly #append: InterBrokerCall<Append, null>;

  constructor({ image, partitions, brokerCalls, mayWrite }: DeadLetterTopicAppenderDeps) {
    this.#image = image;
    this.#mayWrite = mayWrite;
    const appendHere = (request: Append): Promise<null> =>
      new Promise((resolve, reject) => {
        // A dead letter has more headers than the original record and is not compressed, so a
        // single dead letter may exceed `max.message.bytes`.
        const bytes = DEAD_LETTER_BYTES_MAX;
        const maxBytes = readBatchHeader(request.batch).recordCount === 1 ? bytes : undefined;
        partitions.append(request, request.batch, { ...APPEND, maxBytes }, (outcome) => {
          if (outcome.kind === 'appended') resolve(null);
          else reject(new ApiError(outcome.code, outcome.message));
        });
      });
    this.#append = brokerCalls.define(APPEND_DEAD_LETTERS_CALL, appendHere);
  }

  /** Throws an ApiError if whoever has set the dead-letter topic of `group` may not write to `name` now. */
  checkWritePermission(group: string, name: string): void {
    const owner = this.#image().deadLetterOwners.get(group);
    if (owner === undefined || this.#mayWrite(owner, name)) return;
    const message =
      owner.user === ''
        ? `the dead-letter topic "${name}" comes from a mirror, and waits until a user who may configure the queue and write there sets it again`
        : `user "${owner.user}" has set the dead-letter topic "${name}", and may no longer write to it: grant that right, or set the topic as another user`;
    throw new ApiError('TOPIC_AUTHORIZATION_FAILED', message);
  }

  /** The partition of the topic `name` that gets the dead letters of `source`. Throws an ApiError. */
  targetOf(name: string, source: PartitionAddress): PartitionAddress {
    const topic = this.#image().topicsByName.get(name);
    if (topic === undefined) {
      throw new ApiError(
        'UNKNOWN_TOPIC_OR_PARTITION',
        `the dead-letter topic "${name}" does not exist: create it`,
      );
    }
    if (topic.id === source.topicId) {
      const message = `the group reads its own dead-letter topic "${name}": change errors.deadletterqueue.topic.name`;
      throw new ApiError('INVALID_CONFIG', message);
    }
    return { topicId: topic.id, partition: source.partition % topic.partitions.length };
  }

  async append({ topicId, partition }: PartitionAddress, batch: Uint8Array): Promise<void> {
    await this.#append(leaderOf(this.#image(), { topicId, partition }), {
      topicId,
      partition,
      batch,
    });
  }
}

type Facts = Record<keyof typeof DEAD_LETTER_HEADERS, string | number | undefined> & {
  reason: DeadLetterReason;
};

/** Programs that were written for Kafka compare these texts. */
const KAFKA_MESSAGES: Readonly<Record<DeadLetterReason, string>> = {
  rejected: 'Offset rejected by client.',
  'out-of-attempts': 'Offset delivery count exceeded the threshold.',
};

export function deadLetterHeaders(original: readonly HeaderInput[], facts: Facts): HeaderInput[] {
  const headers = original.filter(
    ([name]) => name !== DELIVER_AT_HEADER && !isQueueDeadLetterHeader(name),
  );
  const values = new Map(Object.entries(facts));
  for (const [fact, name] of Object.entries(DEAD_LETTER_HEADERS)) {
    const value = values.get(fact);
    if (value !== undefined) headers.push([name, utf8Encode(String(value))]);
  }
  const { topic, partition, offset, group, attempts, reason } = facts;
  const message = KAFKA_MESSAGES[reason];
  const ofKafka = { topic, partition, offset, group, 'delivery.count': attempts, message };
  for (const [name, value] of Object.entries(ofKafka))
    headers.push([KAFKA_DEAD_LETTER_HEADER_PREFIX + name, utf8Encode(String(value))]);
  return headers;
}

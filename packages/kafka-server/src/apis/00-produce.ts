/** Produce: record batches from producers, one for each partition. */
import type { ErrorCode } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import { ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import { ProduceRequestCodec } from '@relevo/kafka-protocol/gen/produce-request';
import type { ProduceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import {
  nodeEndpoint,
  partitionProduceResponse,
  produceResponse,
  topicProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import type {
  PartitionProduceResponse,
  ProduceResponse,
  TopicProduceResponse,
} from '@relevo/kafka-protocol/gen/produce-response';
import type { TopicRef } from '@relevo/node/peers/calls/records';
import {
  ATTRIBUTES_AT,
  BATCH_OVERHEAD,
  COMPRESSION_MASK,
  RECORD_BATCH_MAGIC,
  MAGIC_AT,
  batchSizeAt,
} from '@relevo/record/batch-header';
import type { AppendOutcome, AppendRefusal } from '@relevo/services/core/produce-request-handler';
import { REQUEST_ENTRIES_MAX } from '@relevo/services/core/request-limits';
import type { Refusal } from '@relevo/services/core/topic-metadata-service';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineApiWithCallback } from '../api.ts';
import type { KafkaApi, KafkaCall, SendKafkaResponse } from '../api.ts';
import { kafkaErrorCode, truncateErrorMessage } from '../error-numbers.ts';
import { KAFKA_PRODUCER_RULES, KAFKA_TXN_V1_PRODUCER_RULES } from '../producer-rules.ts';
import { toCodeThatClientsRetry } from '../retried-codes.ts';
import { errorCodeForRequestByTopicName } from '../topic-names.ts';
import { errorCodeForVersion } from '../transaction-api.ts';
import { PRODUCE_MIN_ADVERTISED_VERSION } from '../workarounds.ts';

/** From this version on, requests have topic ids. */
const IDS_FROM = 13;
/** The first Produce version that allows zstd. Clients that use older ones cannot read it. */
const ZSTD_FROM = 7;
const ZSTD = 4;
/** The first Produce version that adds partitions to a transaction implicitly, without AddPartitionsToTxn. */
const ADDS_PARTITIONS_FROM = 12;
/**
 * The first Produce versions in which PRODUCER_FENCED and TRANSACTION_ABORTABLE may be returned. No
 * version allows PRODUCER_FENCED, hence Infinity: a fenced transactional producer gets
 * INVALID_PRODUCER_EPOCH, and learns of the fencing when it tries to abort.
 */
const KNOWN_FROM = { fenced: Infinity, abortable: 11 };

export const kafkaProduceApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineApiWithCallback({
    ...ProduceApi,
    announced: [PRODUCE_MIN_ADVERTISED_VERSION, ProduceRequestCodec.versions[1]],
    isPipelined: true,
    isDoneWhenAnswered: true,
    serve: (request, call, respond) => new PendingProduce(deps, request, call, respond).start(),
  });

/** Tracks one Produce request, and responds when all its batches have an outcome. */
class PendingProduce {
  readonly #deps: KafkaApiHandlerDeps;
  readonly #request: ProduceRequest;
  readonly #call: KafkaCall;
  readonly #respond: SendKafkaResponse<ProduceResponse>;
  #waiting = 1;
  #failure: AppendRefusal | undefined;
  readonly #topics: TopicProduceResponse[] = [];
  /** Leaders of the partitions that got NOT_LEADER_OR_FOLLOWER, for `nodeEndpoints`. */
  readonly #leaders = new Set<number>();

  constructor(
    deps: KafkaApiHandlerDeps,
    request: ProduceRequest,
    call: KafkaCall,
    respond: SendKafkaResponse<ProduceResponse>,
  ) {
    this.#deps = deps;
    this.#request = request;
    this.#call = call;
    this.#respond = respond;
  }

  start(): void {
    const { topicData } = this.#request;
    const count = topicData.reduce((sum, { partitionData }) => sum + partitionData.length, 0);
    if (count > REQUEST_ENTRIES_MAX) {
      this.#call.client.close(
        `${count} partitions in one request: at most ${REQUEST_ENTRIES_MAX} are allowed`,
      );
      this.#respond(undefined);
      return;
    }
    for (const { name, topicId, partitionData } of topicData) {
      const ref =
        this.#call.version >= IDS_FROM ? { topicId, topic: '' } : this.#deps.topics.named(name);
      const partitionResponses: PartitionProduceResponse[] = [];
      this.#topics.push(topicProduceResponse({ name, topicId, partitionResponses }));
      for (const [at, { index, records }] of partitionData.entries()) {
        this.#waiting += 1;
        this.#append(ref, index, records, (outcome) => {
          partitionResponses[at] = this.#answerOf(ref.topicId, index, outcome);
          this.#respondIfAllDone();
        });
      }
    }
    this.#respondIfAllDone();
  }

  #append(
    ref: Required<TopicRef>,
    partition: number,
    records: Uint8Array | null,
    done: (outcome: AppendOutcome) => void,
  ): void {
    const { produces } = this.#deps;
    const { caller, version } = this.#call;
    const { topicId, topic } = ref;
    const transactionalId = this.#request.transactionalId ?? '';
    const problem = this.#problemOf(records, ref);
    if (problem !== undefined || records === null) {
      const refusal = produces.refusal(caller, { topicId, topic, transactionalId });
      done(refusal ?? { kind: 'refused', ...(problem ?? NO_RECORDS), written: 'no' });
      return;
    }
    const verifyOnly = version < ADDS_PARTITIONS_FROM;
    const request = {
      topicId,
      topic,
      partition,
      leaderEpoch: -1,
      acks: this.#request.acks,
      // To Kafka clients 0 means "do not wait", but the produce service would read it as its
      // default.
      timeoutMs: Math.max(1, this.#request.timeoutMs),
      producerRules: verifyOnly ? KAFKA_TXN_V1_PRODUCER_RULES : KAFKA_PRODUCER_RULES,
      transactionalId,
      verifyOnly,
      batch: records,
    } as const;
    this.#deps.workarounds.observeBatch(records);
    produces.produce(caller, request, done, this.#call.client.outlet);
  }

  /** Returns why a partition's batch must be refused, or undefined if it passes these first checks. */
  #problemOf(
    records: Uint8Array | null,
    { topicId, topic }: Required<TopicRef>,
  ): Refusal | undefined {
    if (topicId === '') {
      const message = `there is no topic "${truncateErrorMessage(topic)}": create it, or check the name`;
      return { code: 'UNKNOWN_TOPIC_OR_PARTITION', message };
    }
    if (records === null || records.length === 0) return NO_RECORDS;
    // Only the record format and the rules of the Produce request are checked here. The leader's
    // own validation reports other problems with a batch.
    const magic = records[MAGIC_AT] ?? RECORD_BATCH_MAGIC;
    if (magic < RECORD_BATCH_MAGIC) {
      const message =
        `the records have Kafka's format ${magic}, which is not supported: use a client that writes format ` +
        `${RECORD_BATCH_MAGIC}, as all do since Kafka 0.11`;
      return { code: 'UNSUPPORTED_FOR_MESSAGE_FORMAT', message };
    }
    const size = batchSizeAt(records);
    if (size >= BATCH_OVERHEAD && size < records.length) {
      const message = 'there is more than one record batch for a partition: send one per request';
      return { code: 'INVALID_RECORD', message };
    }
    const isZstd = ((records[ATTRIBUTES_AT + 1] ?? 0) & COMPRESSION_MASK) === ZSTD;
    if (isZstd && this.#call.version < ZSTD_FROM) {
      const message = `zstd needs version ${ZSTD_FROM} of Produce, not ${this.#call.version}: use another codec`;
      return { code: 'UNSUPPORTED_COMPRESSION_TYPE', message };
    }
    return undefined;
  }

  #answerOf(topicId: string, index: number, outcome: AppendOutcome): PartitionProduceResponse {
    if (outcome.kind === 'appended') {
      const { baseOffset, logAppendTimeMs, logStartOffset } = outcome;
      return partitionProduceResponse({ index, baseOffset, logAppendTimeMs, logStartOffset });
    }
    this.#failure ??= outcome;
    const { message: errorMessage, records = [] } = outcome;
    const code =
      outcome.code === 'DUPLICATE_SEQUENCE_NUMBER'
        ? this.#deps.workarounds.oldSequenceError(this.#call)
        : outcome.code;
    // Send PRODUCER_FENCED unchanged to a non-transactional producer, so that it stops. After the
    // usual INVALID_PRODUCER_EPOCH, some clients would silently bump their epoch and go on.
    const isFinal = code === 'PRODUCER_FENCED' && !this.#request.transactionalId;
    const errorCode = kafkaErrorCode(isFinal ? code : codeFor(code, this.#call.version));
    const failed = { index, errorCode, errorMessage, baseOffset: -1 };
    const invalid =
      outcome.recordErrors ?? records.map((at) => ({ index: at, message: errorMessage }));
    if (invalid.length > 0) {
      const recordErrors = invalid.map((one) => ({
        batchIndex: one.index,
        batchIndexErrorMessage: one.message,
      }));
      return partitionProduceResponse({ ...failed, recordErrors });
    }
    // Include a log start offset (0) with UNKNOWN_PRODUCER_ID. Without one, the Java producer keeps
    // retrying the same batch instead of bumping its epoch.
    if (code === 'UNKNOWN_PRODUCER_ID')
      return partitionProduceResponse({ ...failed, logStartOffset: 0 });
    if (errorCode !== kafkaErrorCode('NOT_LEADER_OR_FOLLOWER')) {
      return partitionProduceResponse(failed);
    }
    const currentLeader = this.#deps.endpoints.leader(this.#call.caller, {
      topicId,
      partition: index,
    });
    if (currentLeader.leaderId !== NO_BROKER) this.#leaders.add(currentLeader.leaderId);
    return partitionProduceResponse({ ...failed, currentLeader });
  }

  #respondIfAllDone(): void {
    this.#waiting -= 1;
    if (this.#waiting > 0) return;
    if (this.#request.acks === 0) {
      // With acks=0 there is no response, so report an error by closing the connection.
      if (this.#failure !== undefined) this.#call.client.close(this.#failure.message);
      this.#respond(undefined);
      return;
    }
    const nodeEndpoints = [...this.#leaders].flatMap((id) => {
      const found = this.#deps.endpoints.find(id, this.#call.client);
      return found === undefined ? [] : [nodeEndpoint(found)];
    });
    this.#respond(produceResponse({ responses: this.#topics, nodeEndpoints }));
  }
}

function codeFor(code: ErrorCode, version: number): ErrorCode {
  // Older producers do not retry after CONCURRENT_TRANSACTIONS, so send a code that they do retry.
  if (code === 'CONCURRENT_TRANSACTIONS')
    return version < ADDS_PARTITIONS_FROM ? 'NOT_ENOUGH_REPLICAS' : code;
  const known = errorCodeForVersion(
    version >= IDS_FROM ? code : errorCodeForRequestByTopicName(code),
    version,
    KNOWN_FROM,
  );
  return toCodeThatClientsRetry('produce', known);
}

const NO_RECORDS: Refusal = {
  code: 'INVALID_RECORD',
  message: 'there is no record batch for the partition: send exactly one',
};

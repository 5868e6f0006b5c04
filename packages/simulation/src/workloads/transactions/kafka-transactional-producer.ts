/**
 * A transactional producer that uses the Kafka protocol. It also sends late duplicates of its
 * requests on other connections, to simulate a delayed request that arrives after its retry.
 *
 * With `transaction.version` 2, duplicates may arrive during later transactions. With version 1,
 * brokers cannot tell those from new requests (KIP-890). So the producer then waits for its
 * duplicates before the next transaction, and gets a new epoch after any retry.
 */
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName, producerEpoch, producerId } from '@relevo/base/ids';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import {
  RetryingKafkaTransactionClient,
  transactionApiVersionLimits,
} from '../kafka/retrying-kafka-transaction-client.ts';
import type {
  TransactionCallResult,
  TransactionalIdentity,
  TransactionalGroupOffsets,
  ProducerIdAndEpoch,
  TopicPartition,
} from '../kafka/retrying-kafka-transaction-client.ts';
import { connectKafka, sleepAsActor } from '../workload-context.ts';
import {
  WORKLOAD_PARTITION_COUNT_BY_TOPIC,
  WORKLOAD_TRANSACTION_TIMEOUT_MS,
} from './transaction-context.ts';
import type {
  TransactionActor,
  TransactionWorkloadRecord,
  WorkloadTransactionProducer,
  WriteRecords,
} from './transaction-context.ts';
import type { TransactionOutcome } from './transaction-history.ts';

const COPY_CHANCE = 0.3;
const COPY_DELAY_MS = 10;

/** The final errors that a correct client can get. Any other one fails the run. */
const EXPECTED: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'ILLEGAL_GENERATION',
  'INVALID_PRODUCER_EPOCH',
  'INVALID_PRODUCER_ID_MAPPING',
  'INVALID_TXN_STATE',
  'PRODUCER_FENCED',
  'TRANSACTION_ABORTABLE',
  'UNKNOWN_MEMBER_ID',
]);

export class KafkaTransactionalProducer implements WorkloadTransactionProducer {
  readonly #actor: TransactionActor;
  readonly #version: 1 | 2;
  readonly #calls: RetryingKafkaTransactionClient;
  /** A second client with its own connections, so that its requests can overtake those of the first. */
  readonly #otherCalls: RetryingKafkaTransactionClient;
  readonly #sequences = new Map<string, number>();
  readonly #added = new Map<string, Promise<TransactionCallResult>>();
  /** The requests in flight. With `transaction.version` 1, they must all finish before the next transaction. */
  #underWay: Promise<unknown>[] = [];
  /** Sends a copy of the last EndTxn. */
  #endAgain: (() => Promise<unknown>) | undefined;
  #claim: TransactionalIdentity;
  #needsEpoch = true;
  #endsSent = 0;
  isFenced = false;

  constructor(actor: TransactionActor, version: 1 | 2) {
    this.#actor = actor;
    this.#version = version;
    const connect = (): RetryingKafkaTransactionClient =>
      new RetryingKafkaTransactionClient(
        connectKafka(actor, transactionApiVersionLimits(version)),
        [...WORKLOAD_PARTITION_COUNT_BY_TOPIC.keys()],
      );
    this.#calls = connect();
    this.#otherCalls = connect();
    this.#claim = { transactionalId: actor.name, producerId: -1, producerEpoch: -1 };
  }

  async run(work: (write: WriteRecords) => Promise<boolean>): Promise<TransactionOutcome> {
    await this.prepare();
    if (this.isFenced) return 'aborted';
    const commits = await work((at, records) => this.#track(this.#write(at, records)));
    // Wait for all AddPartitionsToTxn calls: one that arrived after EndTxn would open a new
    // transaction.
    await Promise.all(this.#added.values());
    if (!commits && this.#version === 1)
      await sleepAsActor(this.#actor, this.#actor.prng.between(0, 5));
    return this.#end(commits);
  }

  /** Prepares the next transaction. If needed, it gets a new producer epoch, which aborts any open transaction. */
  async prepare(): Promise<void> {
    const underWay = this.#underWay.splice(0);
    if (this.#version === 1) await Promise.all(underWay);
    this.#added.clear();
    if (!this.#needsEpoch) return;
    const timeoutMs = this.#actor.stage.world.withDistanceAllowance(
      WORKLOAD_TRANSACTION_TIMEOUT_MS,
    );
    const answer = await this.#calls.init(this.#claim, timeoutMs);
    if (this.#checkCallResult('InitProducerId', answer))
      this.#adoptProducerIdentity(answer.response);
    else this.isFenced = true;
  }

  /** Adds consumer offsets to the open transaction. Returns false if the transaction must abort. */
  async sendOffsets(offsets: TransactionalGroupOffsets): Promise<boolean> {
    const claim = this.#claim;
    if (this.#version === 1) {
      const added = await this.#calls.addOffsets(claim, offsets.member.groupId);
      if (!this.#checkCallResult('AddOffsetsToTxn', added)) return false;
    }
    this.#maybeSendDuplicate(async () => {
      this.#checkCallResult(
        'a copy of TxnOffsetCommit',
        await this.#otherCalls.commitOffsets(claim, offsets),
      );
    });
    return this.#checkCallResult(
      'TxnOffsetCommit',
      await this.#calls.commitOffsets(claim, offsets),
    );
  }

  async #write(
    at: TopicPartition,
    records: readonly TransactionWorkloadRecord[],
  ): Promise<number[] | undefined> {
    const claim = this.#claim;
    const endsBefore = this.#endsSent;
    const name = partitionName(at.topic, at.partition);
    if (this.#version === 1) {
      const added = this.#added.get(name) ?? this.#calls.addPartition(claim, at);
      this.#added.set(name, added);
      if (!this.#checkCallResult('AddPartitionsToTxn', await added)) return undefined;
      // An abort waits for these same calls, so waiting here makes the Produce race with its
      // EndTxn.
      await Promise.all(this.#added.values());
    }
    const batch = this.#encode(name, records);
    const answer = await this.#calls.produce(claim, at, batch);
    if (!this.#checkCallResult('Produce', answer)) return undefined;
    const { baseOffset } = answer.response;
    this.#maybeSendDuplicate(async () => {
      const copy = await this.#otherCalls.produce(claim, at, batch);
      // A broker refuses a repeated batch whose transaction has ended: see `duplicate-batch-content-verifier.ts`.
      if (copy.error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' && this.#endsSent > endsBefore) return;
      if (
        !this.#checkCallResult('a copy of Produce', copy) ||
        copy.response.baseOffset === baseOffset
      )
        return;
      throw new Error(
        `I2: a copy of the batch at ${name}@${baseOffset} got offset ${copy.response.baseOffset}`,
      );
    });
    const endAgain = this.#endAgain;
    this.#endAgain = undefined;
    if (endAgain !== undefined) this.#maybeSendDuplicate(endAgain, 0);
    return records.map((_, index) => baseOffset + index);
  }

  async #end(commits: boolean): Promise<TransactionOutcome> {
    const claim = this.#claim;
    this.#endsSent++;
    const answer = await this.#otherCalls.end(claim, commits);
    if (this.#checkCallResult('EndTxn', answer)) {
      if (this.#version === 2) {
        this.#adoptProducerIdentity(answer.response);
        this.#endAgain = async () =>
          this.#checkCallResult('a copy of EndTxn', await this.#calls.end(claim, commits));
      }
      return commits ? 'committed' : 'aborted';
    }
    if (commits && answer.error === 'TRANSACTION_ABORTABLE') return this.#end(false);
    this.#needsEpoch = true;
    return commits && answer.wasRepeated ? 'unknown' : 'aborted';
  }

  #maybeSendDuplicate(send: () => Promise<unknown>, meanDelayMs = COPY_DELAY_MS): void {
    const { prng } = this.#actor;
    if (!prng.chance(COPY_CHANCE)) return;
    void this.#track(sleepAsActor(this.#actor, prng.exponential(meanDelayMs)).then(send));
  }

  #track<Result>(request: Promise<Result>): Promise<Result> {
    this.#underWay.push(request);
    return request;
  }

  #checkCallResult(api: string, { error, wasRepeated }: TransactionCallResult): boolean {
    if (this.#version === 1 && (wasRepeated || error !== undefined)) this.#needsEpoch = true;
    if (error === undefined) return true;
    const what = `version ${this.#version}, ${api}: ${error}`;
    this.#actor.stage.count(what);
    if (!EXPECTED.has(error))
      throw new Error(`${this.#actor.name} got an unexpected error: ${what}`);
    return false;
  }

  #adoptProducerIdentity(next: ProducerIdAndEpoch): void {
    this.#claim = {
      ...this.#claim,
      producerId: next.producerId,
      producerEpoch: next.producerEpoch,
    };
    this.#sequences.clear();
    this.#needsEpoch = false;
  }

  #encode(name: string, records: readonly TransactionWorkloadRecord[]): Uint8Array {
    const { clock, crc32c } = this.#actor.ports;
    const builder = new BatchBuilder();
    for (const { key, value } of records) builder.append(key, value, NO_HEADERS, clock.wallMs());
    const baseSequence = this.#sequences.get(name) ?? 0;
    this.#sequences.set(name, baseSequence + records.length);
    const producer = {
      producerId: producerId(this.#claim.producerId),
      producerEpoch: producerEpoch(this.#claim.producerEpoch),
    };
    return builder.build({ ...producer, baseSequence, isTransactional: true }, crc32c);
  }
}

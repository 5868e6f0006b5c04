/**
 * The state of one coordinator's transactional ids, stored as Kafka's TransactionLog records. A
 * Relevo-specific record adds each producer's previous id and epoch, so these survive a failover.
 */
import {
  decodeCoordinatorRecordKey,
  decodeCoordinatorRecordValue,
  encodeCoordinatorRecordKey,
  encodeCoordinatorRecordValue,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import {
  formerProducerRecord,
  transactionLogRecord,
} from '@relevo/kafka-protocol/gen/record-kinds';
import type { CoordinatorRecord } from '../shard.ts';
import { EPOCH_BUMP_CAUSES, TRANSACTION_STATES, isTransactionOpen } from './transaction.ts';
import type { FormerProducerIdentity, CoordinatorTransactionMetadata } from './transaction.ts';

/** The estimated heap size of a transactional id with its deadlines, and of a topic in its transaction. */
const [ID_BYTES, TOPIC_BYTES] = [1_000, 200];

/** The fields of a transaction that Kafka's TransactionLog record stores. */
export type LoggedTransaction = Omit<CoordinatorTransactionMetadata, 'former'>;

export class TransactionTable {
  readonly #all = new Map<string, LoggedTransaction>();
  readonly #open = new Map<string, LoggedTransaction>();
  readonly #formers = new Map<string, FormerProducerIdentity>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get all(): ReadonlyMap<string, LoggedTransaction> {
    return this.#all;
  }

  get open(): ReadonlyMap<string, LoggedTransaction> {
    return this.#open;
  }

  get(id: string): CoordinatorTransactionMetadata | undefined {
    const logged = this.#all.get(id);
    return logged && { ...logged, former: this.#formers.get(id) };
  }

  /** The records that give `id` this state; undefined deletes it. */
  recordsFor(
    transactionalId: string,
    next: CoordinatorTransactionMetadata | undefined,
  ): CoordinatorRecord[] {
    const key = { transactionalId };
    const records = [
      {
        key: encodeCoordinatorRecordKey(transactionLogRecord, key),
        value: next ? encodeTransaction(next) : null,
      },
    ];
    const former = next?.former;
    if (former !== this.#formers.get(transactionalId)) {
      records.push({
        key: encodeCoordinatorRecordKey(formerProducerRecord, key),
        value: former ? encodeFormer(former) : null,
      });
    }
    return records;
  }

  replay({ key, value }: CoordinatorRecord): void {
    const type = coordinatorRecordType(key);
    if (type === transactionLogRecord.type) {
      const { transactionalId } = decodeCoordinatorRecordKey(transactionLogRecord, key);
      const logged = value && decodeTransaction(transactionalId, value);
      this.#bytes +=
        bytesOf(transactionalId, logged) - bytesOf(transactionalId, this.#all.get(transactionalId));
      put(this.#all, transactionalId, logged);
      put(
        this.#open,
        transactionalId,
        logged !== null && isTransactionOpen(logged) ? logged : null,
      );
    } else if (type === formerProducerRecord.type) {
      const { transactionalId } = decodeCoordinatorRecordKey(formerProducerRecord, key);
      put(this.#formers, transactionalId, value && decodeFormer(value));
    }
  }
}

const bytesOf = (id: string, logged: LoggedTransaction | null | undefined): number =>
  logged?.topics.reduce(
    (sum, { partitions }) => sum + TOPIC_BYTES + 8 * partitions.length,
    ID_BYTES + 2 * id.length,
  ) ?? 0;

function put<Value>(map: Map<string, Value>, id: string, value: Value | null): void {
  if (value === null) map.delete(id);
  else map.set(id, value);
}

const encodeTransaction = (known: CoordinatorTransactionMetadata): Uint8Array =>
  encodeCoordinatorRecordValue(transactionLogRecord, {
    producerId: known.producerId,
    previousProducerId: known.previousProducerId,
    nextProducerId: known.nextProducerId,
    producerEpoch: known.producerEpoch,
    nextProducerEpoch: -1,
    transactionTimeoutMs: known.timeoutMs,
    transactionStatus: TRANSACTION_STATES.indexOf(known.state),
    transactionPartitions:
      known.state === 'Empty'
        ? null
        : known.topics.map(({ topic, partitions }) => ({ topic, partitionIds: partitions })),
    transactionLastUpdateTimestampMs: known.updatedMs,
    transactionStartTimestampMs: known.startedMs,
    clientTransactionVersion: known.version,
  });

function decodeTransaction(id: string, bytes: Uint8Array): LoggedTransaction {
  const value = decodeCoordinatorRecordValue(transactionLogRecord, bytes);
  const state = TRANSACTION_STATES[value.transactionStatus];
  if (state === undefined || state === 'Dead' || state === 'PrepareEpochFence') {
    throw new RangeError(`the record of "${id}" has the invalid state ${value.transactionStatus}`);
  }
  return {
    state,
    producerId: value.producerId,
    producerEpoch: value.producerEpoch,
    previousProducerId: value.previousProducerId,
    nextProducerId: value.nextProducerId,
    timeoutMs: value.transactionTimeoutMs,
    topics: (value.transactionPartitions ?? []).map(({ topic, partitionIds }) => ({
      topic,
      partitions: partitionIds,
    })),
    startedMs: value.transactionStartTimestampMs,
    updatedMs: value.transactionLastUpdateTimestampMs,
    version: value.clientTransactionVersion,
  };
}

const encodeFormer = (former: FormerProducerIdentity): Uint8Array =>
  encodeCoordinatorRecordValue(formerProducerRecord, {
    ...former,
    cause: EPOCH_BUMP_CAUSES.indexOf(former.cause),
  });

function decodeFormer(bytes: Uint8Array): FormerProducerIdentity {
  const { producerId, producerEpoch, cause } = decodeCoordinatorRecordValue(
    formerProducerRecord,
    bytes,
  );
  return { producerId, producerEpoch, cause: EPOCH_BUMP_CAUSES[cause] ?? 'producer' };
}

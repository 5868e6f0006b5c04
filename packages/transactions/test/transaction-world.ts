/** A simulated cluster of three brokers, and a transactional client that makes each call by hand. */
import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ApiError, ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, InjectableIoPorts } from '@relevo/base/ports';
import type {
  ProducerIdentity,
  TransactionResult,
} from '@relevo/coordination/transactions/transaction';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { decodeRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import { AdminService, createTopicRequest } from '@relevo/rpc/gen/client/admin';
import { ProduceService, produceRequest } from '@relevo/rpc/gen/client/produce';
import type { ProduceRequest } from '@relevo/rpc/gen/client/produce';
import { TransactionAdminService, TransactionsService } from '@relevo/rpc/gen/client/transactions';
import type { TransactionDescription } from '@relevo/rpc/gen/client/transactions';
import type { BrokerParts } from '@relevo/server/node-types';
import type { Caller } from '@relevo/services/core/caller';
import {
  SimulatedCluster,
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import type { LogLine } from '@relevo/simulation/world';

export const ID = 'payments';
export const CALL = { deadlineMs: 5_000 };
const ATTEMPTS_MAX = 300;

interface Options {
  readonly seed?: number;
  readonly replicationFactor?: number;
  readonly settings?: Readonly<Record<string, string>>;
}

/** The topic `orders` has three partitions. Broker n is the preferred leader of partition n. */
export class TransactionWorld {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly logged: LogLine[] = [];
  /** Rights that the client lacks, such as `read topic orders`. */
  denied: readonly string[] = [];
  /** The only broker that denies them. Default: all do. */
  deniedOn: number | undefined;
  /** Who has last asked each broker for a right. */
  readonly callers = new Map<number, Caller>();
  readonly #brokers = new Map<number, BrokerParts>();
  #ports: InjectableIoPorts | undefined;

  private constructor({ seed = 1, settings }: Options) {
    this.world = new SimulationWorld({
      seed,
      limitMs: 600_000,
      onLog: (line) => this.logged.push(line),
    });
    this.cluster = new SimulatedCluster(this.world, {
      settings: (id) => ({
        'transaction.state.log.num.partitions': '1',
        'offsets.topic.num.partitions': '1',
        'listener.kafka': `${simulatedBrokerHost(id)}:9092`,
        ...settings,
      }),
      startOptions: (id) => ({
        authorizer: {
          allows: (caller, ...right) => {
            this.callers.set(id, caller);
            return (this.deniedOn ?? id) !== id || !this.denied.includes(right.join(' '));
          },
        },
      }),
      components: (id, _, parts) => {
        this.#brokers.set(id, parts);
        return [];
      },
    });
  }

  static run(options: Options, scenario: (it: TransactionWorld) => Promise<void>): Promise<void> {
    const it = new TransactionWorld(options);
    const { world, cluster } = it;
    return world.run(async () => {
      it.#ports = await new Promise<InjectableIoPorts>((resolve) =>
        world.process('client').boot(resolve),
      );
      cluster.bootAll();
      await it.untilAllServe();
      await it.createOrders(options.replicationFactor);
      await scenario(it);
    });
  }

  get ports(): InjectableIoPorts {
    return defined(this.#ports, 'the client runs');
  }

  get coordinator(): number {
    return this.leaderOf(0, TRANSACTIONS_TOPIC);
  }

  /** A broker that runs. */
  get #anyBroker(): number {
    return this.cluster.ids.find((id) => this.#runs(id)) ?? 0;
  }

  #runs(id: number): boolean {
    const { alive, paused } = this.cluster.process(id);
    return alive && !paused;
  }

  broker(id: number = this.#anyBroker): BrokerParts {
    return defined(this.#brokers.get(id), 'the broker has started');
  }

  leaderOf(partition: number, topic = 'orders'): number {
    const leader = this.broker().image().topicsByName.get(topic)?.partitions[partition]?.leader;
    return Math.max(0, leader ?? 0);
  }

  at(partition: number, topic = 'orders'): PartitionAddress {
    return { topicId: this.broker().image().topicsByName.get(topic)?.id ?? '', partition };
  }

  untilAllServe(ids: readonly number[] = this.cluster.ids): Promise<void> {
    const { cluster } = this;
    const serves = (id: number): boolean =>
      cluster.node(id) !== undefined && cluster.node(id)?.unready() === undefined;
    return this.world.until('all brokers serve', () => ids.every(serves), 60_000);
  }

  async createOrders(replicationFactor = 3): Promise<void> {
    const assignment = [0, 1, 2].map((id) => ({
      replicas: [id, (id + 1) % 3, (id + 2) % 3].slice(0, replicationFactor),
    }));
    const request = createTopicRequest({
      name: 'orders',
      partitions: -1,
      replicationFactor: -1,
      assignment,
    });
    await this.ask((channel) => channel.call(AdminService.createTopic, request, CALL));
    await this.world.sleep(500);
  }

  /** Repeats the call after lost connections and retriable errors, as a client would. */
  async ask<Answer>(
    call: (channel: RpcChannel) => Promise<Answer>,
    broker: () => number = () => this.#anyBroker,
  ): Promise<Answer> {
    for (let attempt = 1; ; attempt++) {
      const channel = this.ports.transport.dial(simulatedBrokerGrpcAddress(broker()));
      try {
        return await call(channel);
      } catch (error) {
        const isKnown = error instanceof RpcError || error instanceof ApiError;
        const isRetriable =
          isKnown && (error.code === undefined || ERROR_CODE_TABLE[error.code].retriable);
        if (!isRetriable || attempt === ATTEMPTS_MAX) throw error;
      } finally {
        channel.close();
      }
      await this.world.sleep(50);
    }
  }

  init(transactionTimeoutMs = 0, transactionalId: string = ID): Promise<ProducerIdentity> {
    const request = { transactionalId, transactionTimeoutMs, current: undefined };
    return this.ask((channel) => channel.call(TransactionsService.initTransactions, request, CALL));
  }

  end(
    producer: ProducerIdentity,
    result: TransactionResult,
    transactionalId: string = ID,
  ): Promise<ProducerIdentity> {
    const request = { ...producer, transactionalId, commit: result === 'commit' };
    return this.ask((channel) => channel.call(TransactionsService.endTransaction, request, CALL));
  }

  describe(transactionalId: string = ID): Promise<TransactionDescription> {
    return this.ask((channel) =>
      channel.call(TransactionAdminService.describeTransaction, { transactionalId }, CALL),
    );
  }

  batch(producer: ProducerIdentity, value: string, baseSequence = 0): Uint8Array {
    const builder = new BatchBuilder(128);
    builder.append(null, utf8Encode(value), NO_HEADERS, this.ports.clock.wallMs());
    const numbers = {
      producerId: producerId(producer.producerId),
      producerEpoch: producerEpoch(producer.producerEpoch),
      baseSequence,
    };
    return builder.build({ ...numbers, isTransactional: true }, this.ports.crc32c);
  }

  /** Sends each value as a batch of its own, from sequence 0, without waiting in between. */
  send(
    producer: ProducerIdentity,
    partition: number,
    values: readonly string[],
    more: Partial<ProduceRequest> = {},
  ): Promise<void> {
    const sendAll = (channel: RpcChannel): Promise<void> =>
      new Promise((resolve, reject) => {
        let left = values.length;
        const stream = channel.open(ProduceService.stream, {
          onMessage: ({ error, message }) => {
            if (error !== 0) reject(new ApiError(errorCodeFromWireNumber(error), message));
            else if (--left === 0) resolve();
          },
          onEnd: (error) => reject(error ?? new Error('the stream has ended')),
        });
        this.ports.timers.after(CALL.deadlineMs, () =>
          reject(new ApiError('REQUEST_TIMED_OUT', 'no answer')),
        );
        const request = {
          ...this.at(partition),
          leaderEpoch: -1,
          acks: -1,
          transactionalId: ID,
          ...more,
        };
        for (const [sequence, value] of values.entries()) {
          stream.send(
            produceRequest({
              ...request,
              correlationId: sequence,
              batch: this.batch(producer, value, sequence),
            }),
          );
        }
      });
    return this.ask(sendAll, () => this.leaderOf(partition));
  }

  /** Values and markers, once the partition has no open transaction. */
  async settledLog(partition: number): Promise<string[]> {
    const isSettled = (): boolean => {
      const leader = this.leaderOf(partition);
      const { partitions } = this.broker(leader);
      const led =
        this.#runs(leader) && partitions.hasLease()
          ? partitions.led(this.at(partition))
          : undefined;
      return led !== undefined && led.lastStableOffset === led.logEndOffset;
    };
    await this.world.until(`orders-${partition} has no open transaction`, isSettled, 30_000);
    return this.log(partition);
  }

  async log(partition: number): Promise<string[]> {
    const options = { offset: 0, leaderEpoch: -1, maxBytes: 1 << 20, atLeastOne: true };
    const read = await this.broker(this.leaderOf(partition)).partitions.read(
      this.at(partition),
      options,
    );
    if (read.kind !== 'records') throw new Error(`the read failed: ${JSON.stringify(read)}`);
    return [...batchesOf(read.batches)].flatMap(({ at }) =>
      readBatchHeader(read.batches, at).isControl
        ? [decodeControlBatch(read.batches, at).type]
        : [...decodeRecords(read.batches, at)].map(({ value }) =>
            utf8Decode(value ?? new Uint8Array()),
          ),
    );
  }

  /** Starts a transaction in a partition without its coordinator. */
  async hang(producer: ProducerIdentity, partition: number, sequence = 0): Promise<void> {
    const { partitions } = this.broker(this.leaderOf(partition));
    const at = this.at(partition);
    const guard = partitions.verify(at, producer.producerId, producer.producerEpoch);
    if (guard === 'ongoing' || guard.kind !== 'guard') throw new Error('there is no guard');
    const options = {
      origin: 'client',
      acks: -1,
      leaderEpoch: -1,
      timeoutMs: 5_000,
      guard,
    } as const;
    await new Promise((done) =>
      partitions.append(at, this.batch(producer, 'hangs', sequence), options, done),
    );
  }
}

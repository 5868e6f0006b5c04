/**
 * Brokers with partitions in a simulated world: production partition managers, logs and streams.
 * Only the controller is a stand-in: it makes the production decisions in one place, and each
 * broker gets them after its own delay. Tests fence and unfence brokers themselves.
 */
import { gzipSync } from 'node:zlib';
import { ArchiveObjectStoreClient } from '@relevo/archive/archive-object-store-client';
import { utf8Decode } from '@relevo/base/bytes';
import { ERROR_CODE_TABLE, ApiError } from '@relevo/base/errors';
import {
  brokerEpoch,
  brokerId,
  logIndex,
  producerEpoch,
  producerId,
  term,
  uuidFromBytes,
} from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId, Offset, Uuid } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { Listener, RpcStreamSender, InjectableIoPorts } from '@relevo/base/ports';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type {
  ControllerAnswerOf,
  ClusterDefaults,
  ControllerCommandKind,
  ControllerCommandOf,
} from '@relevo/controller/commands';
import type { ReplicationThrottleLookup } from '@relevo/controller/moves/copy-limits';
import { decideControllerCommand } from '@relevo/controller/decide';
import { SUPPORTED_FEATURES, highestFeatureLevels } from '@relevo/controller/cluster/features';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { ClusterImage, PartitionImage } from '@relevo/controller/image';
import { metadataViolationsOf } from '@relevo/controller/metadata/invariants';
import { isProducerIdIssued } from '@relevo/controller/cluster/producer-id-commands';
import { ClusterImageDelta, metadataDeltaBetween } from '@relevo/controller/replay';
import { TOPIC_DEFAULTS } from '@relevo/controller/settings/topic-config';
import { PartitionBacklogServer } from '@relevo/groups/partition-backlog-server';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { ProducerStateMemoryBudget } from '@relevo/log/producers/producer-budget';
import { backlogRoute } from '@relevo/node/peers/backlog-calls';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { BatchBuilderOptions } from '@relevo/record/batch-builder';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import type { CompressionCodecs } from '@relevo/record/compression';
import { MemoryLimitedCodecs } from '@relevo/record/memory-limited-codecs';
import { decompressRecords } from '@relevo/record/records';
import { batchesOf } from '@relevo/record/validate';
import type { Partition } from '@relevo/replicas/partition';
import type {
  PartitionManagerDeps,
  PartitionManagerOptions,
} from '@relevo/replicas/partition-manager';
import { PartitionManager } from '@relevo/replicas/partition-manager';
import { FetchService, fetchPartition, fetchRequest } from '@relevo/rpc/gen/client/fetch';
import type { FetchPartition, FetchRequest, FetchResponse } from '@relevo/rpc/gen/client/fetch';
import {
  ProduceService,
  initProducerIdRequest,
  produceRequest,
} from '@relevo/rpc/gen/client/produce';
import type { ProduceRequest, ProduceResponse } from '@relevo/rpc/gen/client/produce';
import { alterPartitionsResponse } from '@relevo/rpc/gen/cluster/controller';
import type { AlterPartitionsRequest } from '@relevo/rpc/gen/cluster/controller';
import { AccessControl } from '@relevo/services/core/access';
import type { Authorizer } from '@relevo/services/core/access';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { FetchRequestHandler } from '@relevo/services/core/fetch-request-handler';
import { PartitionOffsetService } from '@relevo/services/core/partition-offset-service';
import { ProducerIdAllocator } from '@relevo/services/core/producer-id-allocator';
import { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { SimulatedProcess } from '@relevo/simulation/simulated-process';
import { SimulationWorld } from '@relevo/simulation/world';
import type { LogLine } from '@relevo/simulation/world';
import { GrpcFetchHandler } from '#compiled/grpc/grpc-fetch-handler';
import { GrpcProduceHandler } from '#compiled/grpc/grpc-produce-handler';
import { knownTopics } from '../../../services/test/known-topics.ts';

export const LAG_MS = 500;
/** Delay of a late proposal. */
export const LATE_MS = 600;
const CLUSTER = 'test-cluster';
/** Longest delay from a decision to the brokers. */
const PUBLISH_MAX_MS = 5;
const DEFAULTS: ClusterDefaults = {
  partitions: 1,
  replicationFactor: 3,
  firstElectionsPerEntry: 10_000,
  topic: TOPIC_DEFAULTS,
};

export interface Broker {
  readonly id: BrokerId;
  readonly ports: InjectableIoPorts;
  readonly manager: PartitionManager;
  readonly produces: ProduceRequestHandler;
  readonly fetches: FetchRequestHandler;
  readonly offsets: PartitionOffsetService;
  readonly topics: TopicMetadataService;
  readonly producerIds: ProducerIdAllocator;
  readonly directory: LogDirectory;
  image: ClusterImage;
  epoch: BrokerEpoch | undefined;
  leaseValid: boolean;
  /** The lease is valid but not certain until the broker has waited for a heartbeat this many times. */
  waitsUntilCertain: number;
  listener: Listener | undefined;
  syncs: number;
}

export interface WorldOptions {
  readonly authorizer?: Authorizer;
  readonly inFlightBytesMax?: number;
  readonly throttleOf?: ReplicationThrottleLookup;
  /** Default: producers have no memory budget. */
  readonly producers?: { readonly minAgeMs: number; heapBytesOf(id: number): number };
  /** Default: no scrubbing. */
  readonly scrub?: PartitionManagerOptions['scrub'];
  /** Default: compaction every second. */
  readonly clean?: PartitionManagerOptions['clean'];
}

export class PartitionWorld {
  readonly world: SimulationWorld;
  readonly lines: LogLine[] = [];
  readonly brokers = new Map<number, Broker>();
  image: ClusterImage = EMPTY_IMAGE;
  /**
   * What happens to proposals: answered, decided long after the request failed, lost, or their
   * response is lost.
   */
  proposals: 'answered' | 'late' | 'lost' | 'unanswered' = 'answered';
  /** By broker: a further delay of the metadata. */
  readonly lateMs = new Map<number, number>();
  #directories = 0;

  readonly #options: WorldOptions;
  readonly #codecs: CompressionCodecs;

  constructor(
    seed: number | string = 1,
    options: WorldOptions = {},
    codecs: CompressionCodecs = simulatedCodecs,
  ) {
    this.#options = options;
    this.#codecs = codecs;
    this.world = new SimulationWorld({
      seed,
      onLog: (line) => this.lines.push(line),
      limitMs: 600_000,
    });
    this.decide({ kind: 'activate', clusterId: CLUSTER });
  }

  run(scenario: () => Promise<void>): Promise<void> {
    return this.world.run(scenario);
  }

  broker(id: number): Broker {
    const broker = this.brokers.get(id);
    if (broker === undefined) throw new Error(`broker ${id} was never booted`);
    return broker;
  }

  process(id: number): SimulatedProcess {
    return this.world.process(`broker-${id}`);
  }

  partition(id: number, topic: string, number = 0): Partition {
    const topicId = this.topicId(topic);
    const partition = this.broker(id).manager.partition(topicId, number);
    if (partition === undefined) throw new Error(`broker ${id} does not hold ${topic}-${number}`);
    return partition;
  }

  topicId(topic: string): Uuid {
    const found = this.image.topicsByName.get(topic);
    if (found === undefined) throw new Error(`no topic ${topic}`);
    return found.id;
  }

  state(topic: string, number = 0): PartitionImage {
    const found = this.image.topicsByName.get(topic)?.partitions[number];
    if (found === undefined) throw new Error(`no partition ${topic}-${number}`);
    return found;
  }

  // ------------------------------------------------------------------------------ the controller

  /** Decides a command and publishes the result. Throws if it is refused. */
  decide<Kind extends ControllerCommandKind>(
    command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  ): ControllerAnswerOf<Kind> {
    const { records, response } = decideControllerCommand<Kind>(this.image, command, DEFAULTS);
    if (records.length > 0) {
      const delta = new ClusterImageDelta(this.image);
      for (const record of records) delta.apply(record);
      this.image = delta.finish(logIndex(this.image.index + 1), term(1)).image;
      const violations = metadataViolationsOf(this.image);
      if (violations.length > 0) throw new Error(violations.join('; '));
      for (const broker of this.brokers.values()) this.#publish(broker);
    }
    return response;
  }

  /** Fences these brokers in one decision. */
  fence(...ids: number[]): void {
    const brokers = ids.map((id) => {
      const epoch = this.image.brokers.get(brokerId(id))?.epoch;
      if (epoch === undefined) throw new Error(`broker ${id} is not registered`);
      return { brokerId: brokerId(id), brokerEpoch: epoch };
    });
    this.decide({ kind: 'fenceBrokers', brokers });
  }

  unfence(id: number): void {
    const epoch = this.broker(id).epoch ?? brokerEpoch(-1);
    this.decide({ kind: 'unfenceBroker', brokerId: brokerId(id), brokerEpoch: epoch });
  }

  /** Enables everything that the brokers support. */
  upgrade(): void {
    const brokers = [...this.image.brokers.values()].map(({ id, epoch }) => ({
      brokerId: id,
      brokerEpoch: epoch,
    }));
    this.decide({
      kind: 'finalizeFeatures',
      levels: highestFeatureLevels(SUPPORTED_FEATURES),
      brokers,
    });
  }

  createTopic(
    name: string,
    assignment: readonly (readonly number[])[],
    config: Readonly<Record<string, string>> = {},
    internal = false,
  ): void {
    const topicId = uuidFromBytes(this.world.prng.bytes(16));
    this.decide({
      kind: 'createTopic',
      internal,
      topicId,
      name,
      partitions: -1,
      replicationFactor: -1,
      config: new Map(Object.entries(config)),
      assignment: assignment.map((replicas) => replicas.map(brokerId)),
      validateOnly: false,
      seed: 1,
    });
  }

  /** Moves the first partition of the topic. */
  move(topic: string, replicas: readonly number[]): void {
    const partitions = [
      { topic, partition: 0, replicas: replicas.map(brokerId), reason: 'user' as const },
    ];
    const [result] = this.decide({ kind: 'alterMoves', partitions }).results;
    if (result?.error !== 'NONE') throw new Error(result?.message);
  }

  #publish(broker: Broker): void {
    const { image } = this;
    if (!this.process(broker.id).alive) return;
    const delayMs = this.world.prng.between(0, PUBLISH_MAX_MS) + (this.lateMs.get(broker.id) ?? 0);
    broker.ports.timers.after(delayMs, () => {
      if (image.index <= broker.image.index) return;
      const delta = metadataDeltaBetween(broker.image, image);
      broker.image = image;
      broker.manager.applyImage(delta, image);
    });
  }

  #alter(
    broker: Broker,
    request: AlterPartitionsRequest,
  ): ReturnType<PartitionManagerDeps['alterPartitions']> {
    const mode = this.proposals;
    return new Promise((resolve, reject) => {
      if (mode === 'lost' || mode === 'late') {
        broker.ports.timers.after(50, () => reject(new ApiError('REQUEST_TIMED_OUT', 'lost')));
        if (mode === 'lost') return;
      }
      broker.ports.timers.after(mode === 'late' ? LATE_MS : 1, () => {
        const answer = alter(this, request).then((response) => ({ response, triedBefore: false }));
        if (mode === 'answered') answer.then(resolve, reject);
        else reject(new ApiError('REQUEST_TIMED_OUT', 'the answer was lost'));
      });
    });
  }

  // --------------------------------------------------------------------------------- the brokers

  /** Boots, registers and unfences brokers. */
  async boot(...ids: number[]): Promise<void> {
    for (const id of ids) this.#boot(id);
    await this.world.until(
      `brokers ${ids.join(', ')} are up`,
      () => ids.every((id) => this.brokers.get(id)?.manager.status().isRegistered === true),
      1000,
    );
  }

  #boot(id: number): void {
    this.brokers.delete(id);
    this.process(id).boot((ports) => {
      const codecs = new MemoryLimitedCodecs(this.#codecs);
      const directory = LogDirectory.open(
        {
          root: '/data',
          brokerId: brokerId(id),
          clusterId: CLUSTER,
          newDirectoryId: () =>
            uuidFromBytes(Uint8Array.of(...Array(15).fill(0), ++this.#directories)),
          // The tests inject faults into a log's own files, so there is no shared journal.
          journalBackedBytesMax: 0,
        },
        { ...ports, codecs },
      );
      const { producers } = this.#options;
      if (producers !== undefined) {
        const stateBudgets = new StateMemoryBudgets(producers.heapBytesOf(id));
        directory.limitProducers(
          new ProducerStateMemoryBudget(producers.minAgeMs, { ...ports, stateBudgets }),
        );
      }
      const manager = new PartitionManager(
        {
          ...ports,
          codecs,
          directory,
          objects: new ArchiveObjectStoreClient(ports),
          expiry: { nowMs: () => ports.clock.wallMs(), pause: () => undefined },
          commitPointers: () => Promise.reject(new Error('this world has no store')),
          recordHistory: () => Promise.reject(new Error('this world has no store')),
          alterPartitions: (request) => this.#alter(broker, request),
          reportReplicas: async ({ brokerId: of, brokerEpoch: epoch, replicas }) => {
            await Promise.resolve();
            return this.decide({
              kind: 'reportReplicas',
              brokerId: brokerId(of),
              brokerEpoch: brokerEpoch(epoch),
              replicas: replicas as ControllerCommandOf<'reportReplicas'>['replicas'],
            });
          },
          image: () => broker.image,
          brokerEpoch: () => broker.epoch,
          lease: {
            isValid: () => broker.leaseValid,
            isValidOrExtended: () => broker.leaseValid,
            leftMs: () => undefined,
            isCertain: () => broker.leaseValid && broker.waitsUntilCertain <= 0,
            untilCertain: async () => {
              broker.waitsUntilCertain--;
            },
            whyInvalid: () => 'the scenario has ended the lease of this broker',
          },
          synced: () => (broker.syncs += 1),
          throttleOf: (of, side) => this.#options.throttleOf?.(of, side),
        },
        {
          brokerId: brokerId(id),
          clusterId: CLUSTER,
          topicDefaults: TOPIC_DEFAULTS,
          replicaLagMs: LAG_MS,
          sessionTimeoutMs: 1500,
          topicMetricsMax: 2,
          archive: {
            backsUp: false,
            rangeBytes: 0,
            rangeMs: 0,
            cacheBytes: 0,
            copyBytesPerSecond: 1,
            fetchBytesPerSecond: 1,
          },
          retentionCheckMs: 1000,
          quietMs: 500,
          producerIdExpirationMs: 86_400_000,
          strayDelayMs: 60_000,
          scrub: this.#options.scrub ?? { intervalMs: 0, bytesPerSecond: 2 ** 20 },
          clean: this.#options.clean ?? {
            intervalMs: 1000,
            mapBytes: 2 ** 20,
            bytesPerSecond: 2 ** 30,
          },
        },
      );
      const { inFlightBytesMax, authorizer } = this.#options;
      const access = new AccessControl(authorizer);
      const topics = knownTopics(() => broker.image, access);
      const deps = { ...ports, access, topics, partitions: manager };
      const broker: Broker = {
        id: brokerId(id),
        ports,
        directory,
        image: EMPTY_IMAGE,
        epoch: undefined,
        leaseValid: true,
        waitsUntilCertain: 0,
        listener: undefined,
        syncs: 0,
        manager,
        produces: new ProduceRequestHandler({ ...deps, inFlightBytesMax }),
        fetches: new FetchRequestHandler({
          ...deps,
          fetchBudget: createFetchMemoryBudget(2 ** 30, ports),
        }),
        offsets: new PartitionOffsetService(deps),
        topics,
        producerIds: new ProducerIdAllocator({
          ...deps,
          image: () => broker.image,
          allocate: async () => {
            await Promise.resolve();
            return this.decide({
              kind: 'allocateProducerIds',
              brokerId: broker.id,
              brokerEpoch: broker.epoch ?? brokerEpoch(-1),
            });
          },
        }),
      };
      this.brokers.set(id, broker);
      void this.#start(broker);
    });
  }

  async #start(broker: Broker): Promise<void> {
    const { id, ports, manager, directory } = broker;
    const address = `broker-${id}:9093`;
    const deps = { ...broker, partitions: manager, image: () => broker.image };
    const backlogs = new PartitionBacklogServer({ ...ports, ...deps, codecs: this.#codecs });
    broker.listener = await ports.transport.listen(address, [
      ...manager.routes(),
      ...new GrpcProduceHandler(deps).routes(),
      ...new GrpcFetchHandler(deps).routes(),
      backlogRoute((positions) => backlogs.find(positions)),
    ]);
    manager.start();
    // First publish the old image, as a broker with a local metadata log would have it.
    this.#publish(broker);
    await new Promise<void>((resume) => ports.timers.after(2 * PUBLISH_MAX_MS, resume));
    const answer = this.decide({
      kind: 'registerBroker',
      clusterId: CLUSTER,
      brokerId: id,
      incarnationId: `${id}-${this.process(id).incarnation}`,
      incarnations: [],
      directoryId: directory.directoryId,
      clientAddress: address,
      peerAddress: address,
      listeners: [{ listener: 'kafka', address: `broker-${id}:9092` }],
      rack: '',
      predecessorGone: true,
      wasCleanShutdown: true,
      supportedFeatures: SUPPORTED_FEATURES,
    });
    broker.epoch = answer.brokerEpoch;
    this.#publish(broker);
    this.unfence(id);
  }

  /** Kills the process. The test must fence the broker itself. */
  async kill(id: number, unsynced: 'keep' | 'lose' = 'lose'): Promise<void> {
    await this.process(id).kill({ unsynced });
  }

  async stop(id: number): Promise<void> {
    const broker = this.broker(id);
    broker.fetches.close();
    broker.manager.close();
    await broker.listener?.close(0);
    await broker.directory.close(broker.manager.highWatermarks());
    await this.process(id).kill({ unsynced: 'lose' });
  }

  /** Creates a client on its own host. */
  async client(name = 'client'): Promise<TestClient> {
    const process = this.world.process(name);
    let client: TestClient | undefined;
    process.boot((ports) => (client = new TestClient(this, ports)));
    await this.world.until('the client is up', () => client !== undefined, 100);
    if (client === undefined) throw new Error('no client');
    return client;
  }

  /** Waits until these replicas have the same log, committed to its end. */
  async converge(topic: string, number: number, ids: readonly number[]): Promise<void> {
    const held = (): Partition[] => ids.map((id) => this.partition(id, topic, number));
    await this.world.until(
      `the replicas of ${topic}-${number} agree`,
      () => {
        const [first, ...others] = held();
        if (first?.isOpen !== true) return false;
        const end = first.logEndOffset;
        return [first, ...others].every(
          (each) => each.isOpen && each.logEndOffset === end && each.highWatermark === end,
        );
      },
      10_000,
      () => JSON.stringify(ids.map((id) => this.describe(id, topic, number))),
    );
    const from = Math.max(...held().map(({ localLogStartOffset }) => localLogStartOffset));
    const contents = await Promise.all(held().map((partition) => contentOf(partition, from)));
    for (const content of contents.slice(1)) {
      if (content.join() !== contents[0]?.join()) throw new Error('replicas differ below the HW');
    }
  }

  describe(id: number, topic: string, number = 0): Record<string, unknown> {
    const partition = this.broker(id).manager.partition(this.topicId(topic), number);
    return {
      id,
      leading: partition?.leader?.replica.leaderEpoch,
      isr: partition?.leader?.replica.isr,
      phase: partition?.follower?.replica.phase,
      end: partition?.isOpen === true ? partition.logEndOffset : undefined,
      highWatermark: partition?.highWatermark,
      failure: partition?.failure,
      status: this.broker(id).manager.status(),
    };
  }
}

async function alter(
  world: PartitionWorld,
  request: AlterPartitionsRequest,
): Promise<ReturnType<typeof alterPartitionsResponse>> {
  await Promise.resolve();
  const { partitions } = world.decide({
    kind: 'alterPartitions',
    brokerId: brokerId(request.brokerId),
    brokerEpoch: brokerEpoch(request.brokerEpoch),
    partitions: request.partitions as ControllerCommandOf<'alterPartitions'>['partitions'],
  });
  return alterPartitionsResponse({
    partitions: partitions.map((outcome) => ({
      ...outcome,
      error: ERROR_CODE_TABLE[outcome.error].number,
    })),
  });
}

async function contentOf(partition: Partition, start: number): Promise<string[]> {
  const { log } = partition;
  const found: string[] = [];
  let from = start as Offset;
  while (from < partition.highWatermark) {
    const bytes = await log.read(from, 1 << 20, partition.highWatermark, true);
    if (bytes.length === 0) throw new Error(`nothing at ${from}`);
    for (const { at } of batchesOf(bytes)) {
      const header = readBatchHeader(bytes, at);
      from = header.nextOffset;
      found.push(`${header.baseOffset}@${header.partitionLeaderEpoch}:${header.crc}`);
    }
  }
  return found;
}

/** Uses the gRPC protocol like an SDK. */
export class TestClient {
  readonly ports: InjectableIoPorts;
  readonly #world: PartitionWorld;
  readonly #produces = new Map<number, ProduceStream>();
  readonly #fetches = new Map<number, FetchStream>();

  constructor(world: PartitionWorld, ports: InjectableIoPorts) {
    this.#world = world;
    this.ports = ports;
  }

  /** Gets a new producer id from broker `id`, and waits until all brokers know of it. */
  async producer(
    id: number,
  ): Promise<Required<Pick<BatchBuilderOptions, 'producerId' | 'producerEpoch'>>> {
    const channel = this.ports.transport.dial(`broker-${id}:9093`);
    const { initProducerId } = ProduceService;
    const made = await channel.call(initProducerId, initProducerIdRequest(), { deadlineMs: 1000 });
    channel.close();
    const issued = (): boolean =>
      [...this.#world.brokers.values()].every(({ image }) =>
        isProducerIdIssued(image, made.producerId),
      );
    await this.#world.world.until('all know of the producer', issued, 1000);
    return {
      producerId: producerId(made.producerId),
      producerEpoch: producerEpoch(made.producerEpoch),
    };
  }

  /** Builds a batch of records with these values. */
  batch(values: readonly string[], options: BatchBuilderOptions = {}): Uint8Array {
    const builder = new BatchBuilder();
    const timestampMs = this.ports.clock.wallMs();
    for (const value of values) builder.append(null, value, NO_HEADERS, timestampMs);
    return builder.build(options, this.ports.crc32c);
  }

  /** Like `batch`, compressed with gzip. `compress` converts the records section. */
  compressedBatch(
    values: readonly string[],
    options: BatchBuilderOptions = {},
    compress: (records: Uint8Array) => Uint8Array = gzipSync,
  ): Uint8Array {
    const records = compress(this.batch(values).subarray(BATCH_OVERHEAD));
    const builder = new BatchBuilder();
    const timestampMs = this.ports.clock.wallMs();
    for (const value of values) builder.append(null, value, NO_HEADERS, timestampMs);
    return builder.build({ ...options, compressed: { type: 'gzip', records } }, this.ports.crc32c);
  }

  produce(
    id: number,
    topic: string,
    values: readonly string[] | Uint8Array,
    more: Partial<ProduceRequest> = {},
  ): Promise<ProduceResponse> {
    const request = produceRequest({
      topicId: this.#world.topicId(topic),
      leaderEpoch: -1,
      acks: -1,
      timeoutMs: 3_000,
      batch: values instanceof Uint8Array ? values : this.batch(values),
      ...more,
    });
    return this.produceStream(id).send(request);
  }

  produceStream(id: number): ProduceStream {
    let stream = this.#produces.get(id);
    if (stream === undefined || stream.ended) {
      stream = new ProduceStream(this.ports, `broker-${id}:9093`);
      this.#produces.set(id, stream);
    }
    return stream;
  }

  fetch(
    id: number,
    partitions: readonly (Partial<Omit<FetchPartition, 'topicId'>> & { readonly topic: string })[],
    more: Partial<FetchRequest> = {},
  ): Promise<FetchResponse> {
    let stream = this.#fetches.get(id);
    if (stream === undefined || stream.ended) {
      stream = new FetchStream(this.ports, `broker-${id}:9093`);
      this.#fetches.set(id, stream);
    }
    return stream.send(
      fetchRequest({
        maxWaitMs: 0,
        minBytes: 1,
        maxBytes: 1 << 20,
        partitions: partitions.map(({ topic, ...rest }) =>
          fetchPartition({
            topicId: this.#world.topicId(topic),
            leaderEpoch: -1,
            maxBytes: 1 << 20,
            ...rest,
          }),
        ),
        ...more,
      }),
    );
  }

  async values(id: number, topic: string, partition = 0): Promise<string[]> {
    const values: string[] = [];
    for (let offset = 0; ;) {
      const response = await this.fetch(id, [{ topic, partition, offset }]);
      const part = response.partitions[0];
      if (part === undefined || part.error !== 0) throw new Error(`fetch failed: ${part?.message}`);
      if (part.batches.length === 0) return values;
      for (const { at } of batchesOf(part.batches)) {
        const header = readBatchHeader(part.batches, at);
        offset = header.nextOffset;
        for (const record of await decompressRecords(part.batches, at, simulatedCodecs, 1 << 20)) {
          values.push(utf8Decode(record.value ?? new Uint8Array(0)));
        }
      }
    }
  }
}

abstract class RequestStream<
  Request extends { readonly correlationId: number },
  Response extends { readonly correlationId: number },
> {
  readonly waiting = new Map<
    number,
    { resolve: (response: Response) => void; reject: (error: unknown) => void }
  >();
  protected abstract readonly stream: RpcStreamSender<Request>;
  ended = false;
  #next = 1;

  send(request: Request): Promise<Response> {
    const correlationId = this.#next++;
    return new Promise((resolve, reject) => {
      this.waiting.set(correlationId, { resolve, reject });
      this.stream.send({ ...request, correlationId });
    });
  }

  protected events(): {
    onMessage(response: Response): void;
    onEnd(error: RpcError | undefined): void;
  } {
    return {
      onMessage: (response) => {
        this.waiting.get(response.correlationId)?.resolve(response);
        this.waiting.delete(response.correlationId);
      },
      onEnd: (error) => {
        this.ended = true;
        for (const { reject } of this.waiting.values()) {
          reject(error ?? new RpcError('CANCELLED', 'the stream ended'));
        }
        this.waiting.clear();
      },
    };
  }
}

export class ProduceStream extends RequestStream<ProduceRequest, ProduceResponse> {
  protected readonly stream: RpcStreamSender<ProduceRequest>;
  constructor(ports: InjectableIoPorts, address: string) {
    super();
    this.stream = ports.transport.dial(address).open(ProduceService.stream, this.events());
  }
}

class FetchStream extends RequestStream<FetchRequest, FetchResponse> {
  protected readonly stream: RpcStreamSender<FetchRequest>;
  constructor(ports: InjectableIoPorts, address: string) {
    super();
    this.stream = ports.transport.dial(address).open(FetchService.stream, this.events());
  }
}

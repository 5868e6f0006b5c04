/**
 * Everything a broker does with its partitions: connects the parts in this folder. Other code
 * appends and reads through `PartitionIo`.
 *
 *     image ──> reconciler ──> partitions (log + leader or follower) <── appends, reads
 *                                  │    ↑
 *       replication server <───────┘    └─────── replication client
 *     (pushes to followers)                     (copies from leaders)
 */
import type { Objects } from '@relevo/archive/objects';
import type { BrokerEpoch, BrokerId, Offset } from '@relevo/base/ids';
import type { Ports, Route } from '@relevo/base/ports';
import type { ThrottleOf } from '@relevo/controller/copy-limits';
import { degradedBrokers } from '@relevo/controller/degradation';
import { awaitsHandOver, conditionsOf, rulesOf } from '@relevo/controller/elections';
import {
  COMPACTION_LEVEL,
  METADATA_VERSION,
  MOVES_LEVEL,
  levelOf,
} from '@relevo/controller/features';
import type { ClusterImage, StoredTopic } from '@relevo/controller/image';
import { addingOf } from '@relevo/controller/moves';
import { storedPartition } from '@relevo/controller/partition-image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { TopicSettings } from '@relevo/controller/topic-config';
import type { LogEnd } from '@relevo/log/directory/clean-mark';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type { CompressionCodecs } from '@relevo/record/compression';
import { ClientLatency } from '@relevo/replication/client-latency';
import type { BrokerView } from '@relevo/replication/leader-replica';
import type {
  ReportReplicasRequest,
  ReportReplicasResponse,
} from '@relevo/rpc/gen/cluster/controller';
import type {
  ReportFloorsRequest,
  ReportFloorsResponse,
} from '@relevo/rpc/gen/cluster/group-floors';
import { Appends } from './appends.ts';
import type { ArchiveOptions } from './archive/archive-parts.ts';
import { BrokerArchive } from './archive/broker-archive.ts';
import type { PointerCommitsDeps } from './archive/pointer-commits.ts';
import { Cleaner } from './cleanup/cleaner.ts';
import type { CleanerOptions } from './cleanup/cleaner.ts';
import { CleanerMetrics } from './cleanup/cleaner-metrics.ts';
import { Eraser } from './cleanup/eraser.ts';
import type { EraserOptions } from './cleanup/eraser.ts';
import { DamageChecks } from './integrity/damage-checks.ts';
import { Quiescence } from './quiescence.ts';
import { IsrProposals } from './replication/isr-proposals.ts';
import type { AlterPartitions } from './replication/isr-proposals.ts';
import { MinOffsetReports } from './cleanup/min-offset-reports.ts';
import { ExtendedLeases } from './extended-leases.ts';
import { FollowerReads } from './follower-reads.ts';
import type { Partition, PartitionDeps, PartitionEvents } from './partition.ts';
import type {
  AppendOptions,
  AppendOutcome,
  DeletionOutcome,
  EpochOutcome,
  EpochQuery,
  FollowedPartition,
  KnownProducer,
  LedPartition,
  MirroredLogs,
  OffsetOutcome,
  OffsetQuery,
  OpenTransaction,
  PartitionAddress,
  PartitionIo,
  PartitionWatcher,
  ReadOptions,
  ReadOutcome,
  ReadRefusal,
  TransactionMarker,
  Verification,
} from './partition-io.ts';
import { openTransactions } from './known-producers.ts';
import type { Lease } from './lease.ts';
import { LogStarts } from './replication/log-starts.ts';
import { logSizes } from './log-sizes.ts';
import type { TopicLogs } from './log-sizes.ts';
import { PartitionMetrics } from './partition-metrics.ts';
import { PartitionTable } from './partition-table.ts';
import { PartitionQueries } from './reading/partition-queries.ts';
import { PartitionReader } from './reading/partition-reader.ts';
import { ReadChecks } from './reading/read-checks.ts';
import { RecordDeletions } from './cleanup/record-deletions.ts';
import { ReceiptChecks } from './integrity/receipt-checks.ts';
import { Reconciler } from './reconciler.ts';
import type { RecoveryProgress } from './integrity/recoveries.ts';
import { repairRoute } from './integrity/repair-calls.ts';
import { Repairs } from './integrity/repairs.ts';
import { ReplicaReports } from './integrity/replica-reports.ts';
import { NewReplicas } from './replication/new-replicas.ts';
import { ReplicationClient } from './replication/replication-client.ts';
import { ReplicationServer } from './replication/replication-server.ts';
import { Retention } from './cleanup/retention.ts';
import { Scrubber } from './integrity/scrubber.ts';
import type { ScrubberOptions } from './integrity/scrubber.ts';
import { StrayDirectories } from './cleanup/stray-directories.ts';
import { TopicMetrics } from './topic-metrics.ts';
import { LoopTurn } from './loop-turn.ts';
import { Maintenance } from './maintenance.ts';
import { Watchers } from './watchers.ts';
import { compactionRoute } from './rewinds.ts';

export interface PartitionManagerDeps extends Ports, PointerCommitsDeps {
  readonly objects: Objects;
  readonly codecs: CompressionCodecs;
  /** The broker's data directory. The caller opens and closes it. */
  readonly directory: LogDirectory;
  /** Proposes in-sync sets to the active controller. Rejects if the outcome is unknown. */
  readonly alterPartitions: AlterPartitions;
  /**
   * Reports offline replicas of this broker to the active controller. Rejects if the outcome is
   * unknown.
   */
  readonly reportReplicas: (request: ReportReplicasRequest) => Promise<ReportReplicasResponse>;
  readonly image: () => ClusterImage;
  /** The broker epoch since this start; undefined until the broker is registered. */
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  /** Valid while the controller has answered a heartbeat within the session timeout. */
  readonly lease: Lease;
  /** Called with the duration of a successful sync of a log, which shows that the disk works. */
  readonly synced: (tookMs: number) => void;
  /** Measures a write to the disk, off the event loop. Default: 0. */
  readonly writeMs?: () => Promise<number>;
  /** Whether the disk is too slow for this broker to be unfenced. Default: never. */
  readonly diskHangs?: () => boolean;
  /** Looks up a broker's throttle for reassignments. Default: no broker has a throttle. */
  readonly throttleOf?: ThrottleOf;
}

export interface PartitionManagerOptions {
  readonly brokerId: BrokerId;
  readonly clusterId: string;
  readonly topicDefaults: TopicSettings;
  /** `replica.lag.time.max.ms`. */
  readonly replicaLagMs: number;
  /** `broker.session.timeout.ms`. */
  readonly sessionTimeoutMs: number;
  /** Whether `replica.selector.class` lets clients read from followers. Default: false. */
  readonly hasFollowerReads?: boolean;
  /** `replica.quiet.ms`. */
  readonly quietMs: number;
  /** `log.retention.check.interval.ms`. */
  readonly retentionCheckMs: number;
  /** `producer.id.expiration.ms`. */
  readonly producerIdExpirationMs: number;
  /**
   * How long the leftover directory of a deleted topic is kept
   * (`deleted.topic.directory.retention.ms`).
   */
  readonly strayDelayMs: number;
  readonly scrub: ScrubberOptions;
  readonly clean: CleanerOptions;
  /** Default: no deadline for erasure. */
  readonly erase?: EraserOptions;
  readonly archive: ArchiveOptions;
  /** `metrics.topics.max`. */
  readonly topicMetricsMax: number;
}

export interface PartitionsStatus {
  readonly partitions: number;
  readonly leading: number;
  readonly following: number;
  /** Offline replicas by name, with the reason. */
  readonly offline: readonly { readonly partition: string; readonly reason: string }[];
  /**
   * The replicas that are damaged but still in use, each with a description of its repair status.
   */
  readonly damaged: PartitionsStatus['offline'];
  /** The number of segments repaired since the broker started. */
  readonly repairedSegments: number;
  readonly stray: readonly string[];
  /**
   * The number of partitions whose metadata has changed, and whose local replicas are not updated
   * yet.
   */
  readonly pending: number;
  /** Progress of opening the logs of the last run; undefined: all are open. */
  readonly recovering: RecoveryProgress | undefined;
  /** False until the image shows this broker with its current epoch. */
  readonly isRegistered: boolean;
  readonly links: readonly {
    readonly leader: BrokerId;
    readonly isUp: boolean;
    readonly partitions: number;
  }[];
  readonly followers: readonly BrokerId[];
}

export class PartitionManager implements PartitionIo {
  readonly receipts: ReceiptChecks;
  readonly newReplicas: NewReplicas;
  readonly mirrored: MirroredLogs = {
    append: (at, run, options) => this.#appends.appendMirrored(at, run, options),
    deleteBefore: (at, offset, timeoutMs) =>
      new Promise((done) => this.#deletions.delete(at, offset, timeoutMs, done, 'mirror')),
  };
  readonly #deps: PartitionManagerDeps;
  readonly #options: PartitionManagerOptions;
  readonly #table = new PartitionTable();
  readonly #turn: LoopTurn;
  #holds = 0;
  readonly #archive: BrokerArchive;
  readonly #extendedLeases: ExtendedLeases;
  readonly #appends: Appends;
  readonly #damageChecks: DamageChecks;
  readonly #reader: PartitionReader;
  readonly #queries: PartitionQueries;
  readonly #followerReads: FollowerReads | undefined;
  readonly #deletions: RecordDeletions;
  readonly #watchers = new Watchers();
  readonly #server: ReplicationServer;
  readonly #client: ReplicationClient;
  readonly #proposals: IsrProposals;
  readonly #reports: ReplicaReports;
  readonly #reconciler: Reconciler;
  readonly #minOffsets: MinOffsetReports;
  readonly #retention: Retention;
  readonly #maintenance: Maintenance;
  readonly #scrubber: Scrubber;
  readonly #repairs: Repairs;
  readonly #cleaner: Cleaner;
  readonly #eraser: Eraser;
  readonly #quiescence: Quiescence;
  readonly #strays: StrayDirectories;
  readonly #topics: TopicMetrics;
  #closed = false;

  constructor(deps: PartitionManagerDeps, options: PartitionManagerOptions) {
    this.#deps = deps;
    this.#options = options;
    const metrics = new PartitionMetrics(deps.metrics);
    const turn = new LoopTurn(deps.timers);
    this.#turn = turn;
    const { brokerId: localId, clusterId } = options;
    const table = this.#table;
    const image = deps.image;
    this.#topics = new TopicMetrics({ ...deps, table }, options.topicMetricsMax);
    const reviewIsr = (partition: Partition): void => this.#reviewIsr(partition);
    const checks = new DamageChecks({ ...deps, metrics });
    this.#damageChecks = checks;
    const { topicDefaults } = options;
    const settingsOf = (topic: StoredTopic): TopicSettings => this.#reconciler.settingsOf(topic);
    const applyRetention = (partition: Partition): void => void this.#retention.applyTo(partition);
    const archive = new BrokerArchive(
      {
        ...deps,
        table,
        localId,
        settingsOf,
        applyRetention,
        describeErasure: () => ({
          erasureDeadlineMs: Math.max(0, this.#eraser.deadlineMs),
          erasureHolds: this.#eraser.holds(),
        }),
      },
      options.archive,
    );
    this.#archive = archive;
    this.#deletions = new RecordDeletions({ ...deps, table, localId, topicDefaults, archive });
    if (options.hasFollowerReads === true) {
      this.#followerReads = new FollowerReads({
        ...deps,
        turn,
        table,
        localId,
        watchers: this.#watchers,
        sessionTimeoutMs: options.sessionTimeoutMs,
        acknowledge: (followed) => this.#client.synced(followed),
        readableAt: (follower, led) => this.#server.readableAt(follower, led),
      });
    }
    const leaseDeps = { ...deps, table, localId, clusterId, settingsOf };
    this.#extendedLeases = new ExtendedLeases(options.sessionTimeoutMs, leaseDeps);
    const shared = {
      ...deps,
      extendedLeases: this.#extendedLeases,
      turn,
      metrics,
      table,
      localId,
      clusterId,
      image,
      reviewIsr,
      checks,
      deletions: this.#deletions,
      followerReads: this.#followerReads,
      starts: new LogStarts(deps),
      latency: new ClientLatency(),
      settingsOf,
      archive,
      remote: archive.reads,
      storeLoads: archive.storeLoads,
      prioritize: (topicId: string, number: number) => this.#prioritize(topicId, number),
    };
    const brokerEpoch = (): BrokerEpoch => deps.brokerEpoch() ?? NOT_REGISTERED;
    this.#appends = new Appends(shared);
    const readChecks = new ReadChecks(shared);
    this.#reader = new PartitionReader({ ...shared, readChecks });
    this.#queries = new PartitionQueries({ ...shared, readChecks });
    this.newReplicas = new NewReplicas({
      ...shared,
      sentTo: (target, led) => this.#server.sentTo(target, led),
    });
    this.#server = new ReplicationServer({
      ...shared,
      brokerEpoch,
      limitsOf: (led, follower) => this.newReplicas.limitsOf(led, follower),
    });
    const { space } = deps.directory;
    this.#client = new ReplicationClient({ ...shared, brokerEpoch, space });
    this.#proposals = new IsrProposals(shared);
    this.#reports = new ReplicaReports(shared);
    const partition: PartitionDeps = {
      ...shared,
      trafficOf: (topicId, topic) => this.#topics.trafficOf(topicId, topic),
      events: this.#events(),
      synced: deps.synced,
      leaderOptions: {
        localId,
        isHeld: () => this.#holds > 0 || archive.points.holdsWatermarks,
        get replicaLagMs() {
          return options.replicaLagMs;
        },
      },
    };
    this.#strays = new StrayDirectories({ ...deps, delayMs: options.strayDelayMs });
    const strays = this.#strays;
    this.#reconciler = new Reconciler({ ...shared, ...options, partition, strays });
    this.#minOffsets = new MinOffsetReports(shared);
    this.#retention = new Retention({ ...options, ...shared, space, minOffsets: this.#minOffsets });
    this.#repairs = new Repairs(shared);
    this.#maintenance = new Maintenance({
      ...shared,
      retention: this.#retention,
      repairs: this.#repairs,
      appends: this.#appends,
      proposals: this.#proposals,
      reports: this.#reports,
      reconciler: this.#reconciler,
      reviewPause: () => this.#client.reviewPause(shared.image()),
      reviewQuiescence: (nowMs) => this.#quiescence.review(nowMs),
      retentionCheckMs: options.retentionCheckMs,
      quietMs: options.quietMs,
      fullnessOf: (id) => (id === localId ? space : this.#server.fullnessOf(id)),
    });
    const isRecovering = (): boolean => this.#reconciler.recovering !== undefined;
    this.receipts = new ReceiptChecks(shared);
    this.#scrubber = new Scrubber({ ...shared, isRecovering }, options.scrub);
    const cleanerMetrics = new CleanerMetrics(deps.metrics);
    this.#cleaner = new Cleaner(
      {
        ...shared,
        cleanerMetrics,
        isRecovering,
        isAllowed: () => levelOf(image().features, METADATA_VERSION) >= COMPACTION_LEVEL,
        isComplete: ({ topicId, number }) => {
          const known = storedPartition(image(), topicId, number);
          return known !== undefined && known.isr.length === known.replicas.length;
        },
      },
      options.clean,
    );
    const isReady = (): boolean => this.#reconciler.isRegistered && !isRecovering();
    this.#eraser = new Eraser(
      { ...shared, strays, isReady, retention: this.#retention, cleaner: this.#cleaner },
      options.erase ?? { deadlineMs: -1, bytesPerSecond: Infinity },
    );
    this.#quiescence = new Quiescence(shared, options.quietMs, [
      this.#maintenance,
      this.#retention,
      this.#cleaner,
      this.#scrubber,
      this.#eraser,
      archive,
      ...(this.#followerReads ? [this.#followerReads] : []),
    ]);
  }

  /**
   * The RPC routes that other nodes call, such as followers and group coordinators. Clients use
   * `PartitionIo`.
   */
  routes(): Route[] {
    return [
      ...this.#server.routes(),
      ...this.#minOffsets.routes(),
      ...this.#archive.routes(),
      this.#extendedLeases.route(),
      repairRoute(this.#table),
      compactionRoute(this.#table),
    ];
  }

  reportMinCommittedOffsets(report: ReportFloorsRequest): ReportFloorsResponse {
    return this.#minOffsets.report(report);
  }

  /**
   * Starts the background work. Replicas lead or follow once the image shows this broker with its
   * current epoch.
   */
  start(): void {
    this.#reconciler.start();
    this.#maintenance.start();
    this.#strays.start();
    this.#scrubber.start();
    this.#cleaner.start();
    this.#eraser.review();
    this.#followerReads?.start();
    this.#archive.imageChanged();
  }

  /** Must be called after each change of the image, when `image()` returns the new one. */
  applyImage(delta: MetadataDelta, image: ClusterImage): void {
    if (this.#closed) return;
    this.#reconciler.applyImage(delta);
    for (const { id } of delta.removedTopics) this.#hide(image.hiddenTopics.get(id));
    this.#archive.imageChanged();
    this.#quiescence.imageChanged(image);
    this.#strays.imageChanged(image);
    this.#eraser.review();
    this.#topics.imageChanged(delta);
    if (delta.brokers.length + delta.removedBrokers.length === 0) return;
    this.#client.applyImage(image);
    const nowMs = this.#deps.clock.monotonicMs();
    const restarted = delta.brokers.filter(({ before, after }) => before?.epoch !== after.epoch);
    const hasDegraded = degradedBrokers(image).length > 0;
    // Restarted brokers may join in-sync sets again.
    for (const partition of this.#table.values()) {
      const replica = partition.leader?.replica;
      if (replica === undefined) continue;
      for (const { after } of restarted) replica.restarted(after.id, after.epoch, nowMs);
      if (hasDegraded || replica.isr.length < replica.replicas.length) this.#reviewIsr(partition);
      if (!replica.isAtRest) partition.wake();
    }
  }

  /**
   * Makes a hidden (deleted, but restorable) topic unavailable to clients at once. A restored topic
   * comes back with its next leader epoch.
   */
  #hide(topic: StoredTopic | undefined): void {
    topic?.partitions.forEach((_, number) => {
      const partition = this.#table.find(topic.id, number);
      if (partition === undefined) return;
      partition.topicChanged(topic);
      partition.wake();
      this.#watchers.roleChanged(partition);
    });
  }

  hasLease(): boolean {
    return this.#deps.lease.isValid();
  }

  hasExtendedLease({ topicId, partition }: PartitionAddress): boolean {
    return this.#extendedLeases.covers(this.#table.find(topicId, partition));
  }

  isIsolated(): boolean {
    return this.#extendedLeases.isIsolated;
  }

  confirmLeadership({ topicId, partition }: PartitionAddress): Promise<boolean> {
    return this.#extendedLeases.confirm(this.#table.find(topicId, partition));
  }

  holdWatermarks(): () => void {
    this.#holds++;
    return () => {
      this.#holds--;
      for (const partition of this.#table.active())
        if (partition.leader?.replica.released() === true) partition.watermarkMoved();
    };
  }

  knowsLatest(at: PartitionAddress): boolean {
    return this.#deps.lease.isCertain() && this.knowsCommitted(at);
  }

  knowsCommitted({ topicId, partition }: PartitionAddress): boolean {
    return this.#table.find(topicId, partition)?.knowsLatest === true;
  }

  untilCertain(): Promise<void> {
    return this.#deps.lease.untilCertain();
  }

  led(at: PartitionAddress): LedPartition | undefined {
    const led = this.#queries.led(at);
    return led?.held.isHidden === true ? undefined : led;
  }

  followed(at: PartitionAddress): FollowedPartition | undefined {
    return this.#queries.followed(at);
  }

  ledForMarkers(at: PartitionAddress): LedPartition | undefined {
    return this.#queries.led(at);
  }

  append(
    at: PartitionAddress,
    batch: Uint8Array,
    options: AppendOptions,
    done: (outcome: AppendOutcome) => void,
  ): void {
    this.#appends.append(at, batch, options, done);
  }

  verify(at: PartitionAddress, producerId: number, producerEpoch: number): Verification {
    return this.#appends.verify(at, producerId, producerEpoch);
  }

  appendMarker(
    at: PartitionAddress,
    marker: TransactionMarker,
    timeoutMs: number,
    done: (outcome: AppendOutcome) => void,
  ): void {
    this.#appends.appendMarker(at, marker, timeoutMs, done);
  }

  openTransactions(): readonly OpenTransaction[] {
    return openTransactions(this.#table, this.#deps.clock);
  }

  read(at: PartitionAddress, options: ReadOptions): ReadOutcome | Promise<ReadOutcome> {
    if (this.recovering !== undefined) this.#prioritize(at.topicId, at.partition);
    return this.#reader.read(at, options);
  }

  offsetsFor(queries: readonly OffsetQuery[]): Promise<readonly OffsetOutcome[]> {
    if (this.recovering !== undefined)
      for (const { topicId, partition } of queries) this.#prioritize(topicId, partition);
    return this.#queries.offsetsFor(queries);
  }

  epochEnds(queries: readonly EpochQuery[]): Promise<readonly EpochOutcome[]> {
    return this.#queries.epochEnds(queries);
  }

  producers(at: PartitionAddress): readonly KnownProducer[] | ReadRefusal {
    return this.#queries.producers(at);
  }

  deleteBefore(
    at: PartitionAddress,
    offset: number,
    timeoutMs: number,
    done: (outcome: DeletionOutcome) => void,
  ): void {
    this.#deletions.delete(at, offset, timeoutMs, done);
  }

  damageReported(at: PartitionAddress, offset: number): void {
    const partition = this.#table.find(at.topicId, at.partition);
    if (partition !== undefined) this.#damageChecks.reported(partition, offset, 'client');
  }

  watch(watcher: PartitionWatcher): () => void {
    return this.#watchers.add(watcher);
  }

  status(): PartitionsStatus {
    let leading = 0;
    let following = 0;
    const offline: { partition: string; reason: string }[] = [];
    for (const { leader, follower, failure, name } of this.#table.values()) {
      if (failure !== undefined) offline.push({ partition: name, reason: failure });
      else if (leader !== undefined) leading += 1;
      else if (follower !== undefined) following += 1;
    }
    return {
      partitions: this.#table.size,
      leading,
      following,
      offline,
      damaged: [...this.#table.active()]
        .filter(({ isDamagedInPart }) => isDamagedInPart)
        .map((each) => ({ partition: each.name, reason: this.#repairs.describe(each) })),
      repairedSegments: this.#repairs.repaired,
      stray: this.#reconciler.stray,
      pending: this.#reconciler.pending,
      recovering: this.#reconciler.recovering,
      isRegistered: this.#reconciler.isRegistered,
      links: this.#client.links(),
      followers: this.#server.followers,
    };
  }

  /** The sizes of the logs of these topics, or of all topics if the set is empty. */
  logSizes(topics: ReadonlySet<string>): readonly TopicLogs[] {
    return logSizes(this.#table, topics, (partition) => this.#retention.kept(partition));
  }

  /** Progress of opening the logs of the last run; undefined: all are open. */
  get recovering(): RecoveryProgress | undefined {
    return this.#reconciler.recovering;
  }

  get replicas(): Pick<PartitionTable, 'values' | 'takeChanged'> {
    return this.#table;
  }

  /** One replica on this broker, for tests and debugging. */
  partition(topicId: string, partition: number): Partition | undefined {
    return this.#table.find(topicId, partition);
  }

  /**
   * The high watermarks by partition name, for the checkpoint that the owner of the data directory
   * writes at shutdown.
   */
  highWatermarks(): ReadonlyMap<string, Offset> {
    return this.#maintenance.highWatermarks();
  }

  /**
   * The ends of the logs that are known to have lost nothing, to be recorded at shutdown. Call it
   * after `close`.
   */
  cleanEnds(): readonly LogEnd[] {
    if (levelOf(this.#deps.image().features, METADATA_VERSION) < MOVES_LEVEL) return [];
    return [...this.#table.values()]
      .filter(({ isOpen, state }) => isOpen && state.endsCleanly)
      .map(({ topicId, number, endOffset }) => ({ topicId, partition: number, endOffset }));
  }

  /** Stops everything: pending requests are answered and streams end. The logs stay open. */
  close(): void {
    this.#closed = true;
    this.#archive.close();
    this.#appends.stop();
    this.#deletions.close();
    this.#reconciler.close();
    this.#maintenance.close();
    this.#extendedLeases.close();
    this.#strays.close();
    this.#scrubber.close();
    this.#cleaner.close();
    this.#eraser.close();
    this.#followerReads?.close();
    this.#repairs.close();
    this.#client.close();
    for (const partition of this.#table.values()) partition.becomeIdle('SHUTTING_DOWN');
    this.#server.close();
    this.#proposals.close();
    this.#reports.close();
    this.#turn.close();
  }

  /** A client needs the partition: has its log opened next, here and on the followers. */
  #prioritize(topicId: string, number: number): void {
    this.#reconciler.prioritize(topicId, number);
    const partition = this.#table.find(topicId, number);
    if (partition?.leader?.replica.hasHeardInSync === false) this.#server.askFor(partition);
  }

  #events(): PartitionEvents {
    return {
      committed: (partition, bytes) => this.#watchers.committed(partition, bytes),
      reviewIsr: (partition) => this.#reviewIsr(partition),
      followerSynced: (partition) => this.#client.synced(partition),
      followerSyncRefused: (partition, error) => this.#client.syncRefused(partition, error),
      followerMoved: (partition) => this.#followerReads?.changed(partition),
      roleChanged: (partition) => {
        this.#followerReads?.changed(partition);
        this.#client.roleChanged(partition, this.#deps.image());
        this.#server.roleChanged(partition);
        this.#watchers.roleChanged(partition);
        if (partition.leader !== undefined) this.#reviewIsr(partition);
        this.#reports.review(partition);
      },
      activityChanged: (partition) => {
        this.#table.activityChanged(partition);
        this.#minOffsets.activityChanged(partition);
      },
      ineligible: (partition) => this.#reports.review(partition),
      caughtUp: (partition) => this.#reconciler.review(partition),
      repairs: (partition, damage) => this.#repairs.take(partition, damage),
      failed: (partition) => {
        this.#deps.directory.noteOffline(partition.name, partition.topicId);
        this.#reports.review(partition);
      },
    };
  }

  #reviewIsr(partition: Partition): void {
    const replica = partition.leader?.replica;
    if (replica === undefined || this.#closed) return;
    const nowMs = this.#deps.clock.monotonicMs();
    const handsOver = replica.isMoving && this.#awaitsHandOver(partition);
    // A leader with a full disk can resign only if enough others are in sync, so it spares nobody.
    const spares = partition.leader?.hasFullDisk === false;
    const proposal = replica.proposeIsr(
      (id) => this.#brokerView(id, spares),
      nowMs,
      partition.state.admits(nowMs),
      handsOver,
    );
    if (proposal === undefined) return;
    partition.wake();
    this.#proposals.propose(partition, replica, proposal);
  }

  #awaitsHandOver({ topicId, number }: Partition): boolean {
    const image = this.#deps.image();
    const topic = image.storedTopics.get(topicId);
    const known = topic?.partitions[number];
    if (topic === undefined || known === undefined) return false;
    // A reassignment cannot hand over leadership until its new replicas are in sync. Check this
    // common case first, because this code runs for each progress report of a follower.
    if (addingOf(known).some((id) => !known.isr.includes(id))) return false;
    const rules = rulesOf(image, topic.config, this.#options.topicDefaults);
    return awaitsHandOver({ image: known, conditions: conditionsOf(image), rules });
  }

  /**
   * Returns a broker's epoch and whether it is fenced. Both come from the current metadata, because
   * invariant P4 lets a follower join the ISR only if that shows it as unfenced. For the local
   * broker, its own knowledge of its state is used instead.
   */
  #brokerView(id: BrokerId, sparesDegraded: boolean): BrokerView | undefined {
    const broker = this.#deps.image().brokers.get(id);
    if (broker === undefined) return undefined;
    if (id === this.#options.brokerId) {
      return { epoch: this.#deps.brokerEpoch() ?? NOT_REGISTERED, fenced: false };
    }
    const fenced = broker.fenced || broker.shuttingDown;
    const isDegraded = sparesDegraded && broker.degradation !== undefined;
    return { epoch: broker.epoch, fenced, isDegraded, tookUpMs: this.#server.tookUpMs(id) };
  }
}

const NOT_REGISTERED = -1 as BrokerEpoch;

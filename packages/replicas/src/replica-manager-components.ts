/**
 * Creates, connects and stops this package's components, and passes them the cluster metadata
 * ("image").
 *
 *     image ──> reconciler ──> partitions (log + leader or follower) <── appends, reads
 *                                  │    ↑
 *       replication server <───────┘    └─────── replication client
 *     (pushes to followers)                     (copies from leaders)
 */
import type { BrokerEpoch } from '@relevo/base/ids';
import type { RpcRoute } from '@relevo/base/ports';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import { PartitionAppender } from './partition-appender.ts';
import { BrokerTieredStorageManager } from './archive/broker-tiered-storage-manager.ts';
import { LogCleaner } from './cleanup/log-cleaner.ts';
import { CleanerMetrics } from './cleanup/cleaner-metrics.ts';
import { DeletedRecordEraser } from './cleanup/deleted-record-eraser.ts';
import { LogDamageChecks } from './integrity/damage-checks.ts';
import { IdleReplicaSuspender } from './idle-replica-suspender.ts';
import { IsrProposals } from './replication/isr-proposals.ts';
import { MinCommittedOffsetReports } from './cleanup/min-offset-reports.ts';
import { ExtendedBrokerLeases } from './extended-leases.ts';
import { FollowerReads } from './follower-reads.ts';
import type { Partition, PartitionDeps, PartitionEvents } from './partition.ts';
import { FollowerLogStartAdvancer } from './replication/follower-log-start-advancer.ts';
import { PartitionMetrics } from './partition-metrics.ts';
import { LocalReplicaRegistry } from './local-replica-registry.ts';
import { PartitionQueries } from './reading/partition-queries.ts';
import { PartitionReader } from './reading/partition-reader.ts';
import { PartitionReadChecks } from './reading/read-checks.ts';
import { RecordDeletions } from './cleanup/record-deletions.ts';
import { ProduceReceiptVerifier } from './integrity/produce-receipt-verifier.ts';
import { ReplicaReconciler } from './replica-reconciler.ts';
import { logRepairRoute } from './integrity/repair-calls.ts';
import { LogRepairs } from './integrity/log-repairs.ts';
import { ReplicaFailureReporter } from './integrity/replica-failure-reporter.ts';
import { ReassignmentCatchUpTracker } from './replication/reassignment-catch-up-tracker.ts';
import { ReplicationClient } from './replication/replication-client.ts';
import { ReplicationServer } from './replication/replication-server.ts';
import { Retention } from './cleanup/retention.ts';
import { LogScrubber } from './integrity/log-scrubber.ts';
import { DeletedTopicDirectoryRemover } from './cleanup/deleted-topic-directory-remover.ts';
import { FsyncScheduler } from './fsync-scheduler.ts';
import { TopicMetrics } from './topic-metrics.ts';
import { EndOfTurnQueue } from './end-of-turn-queue.ts';
import { ReplicaMaintenance } from './replica-maintenance.ts';
import { PartitionWatchers } from './partition-watchers.ts';
import { compactionProgressRpcRoute } from './mirrored-replica-truncator.ts';
import type { PartitionManagerDeps, PartitionManagerOptions } from './partition-manager-options.ts';
import { IsrManager } from './replication/isr-manager.ts';
import { HighWatermarkPauses } from './high-watermark-pauses.ts';

export class ReplicaManagerComponents {
  readonly receipts: ProduceReceiptVerifier;
  readonly newReplicas: ReassignmentCatchUpTracker;
  readonly table: LocalReplicaRegistry = new LocalReplicaRegistry();
  readonly holds: HighWatermarkPauses;
  readonly extendedLeases: ExtendedBrokerLeases;
  readonly appends: PartitionAppender;
  readonly damageChecks: LogDamageChecks;
  readonly reader: PartitionReader;
  readonly queries: PartitionQueries;
  readonly deletions: RecordDeletions;
  readonly watchers: PartitionWatchers = new PartitionWatchers();
  readonly server: ReplicationServer;
  readonly client: ReplicationClient;
  readonly reconciler: ReplicaReconciler;
  readonly minOffsets: MinCommittedOffsetReports;
  readonly retention: Retention;
  readonly maintenance: ReplicaMaintenance;
  readonly repairs: LogRepairs;
  readonly #deps: PartitionManagerDeps;
  readonly #endOfTurn: EndOfTurnQueue;
  readonly #archive: BrokerTieredStorageManager;
  readonly #followerReads: FollowerReads | undefined;
  readonly #isrManager: IsrManager;
  readonly #proposals: IsrProposals;
  readonly #reports: ReplicaFailureReporter;
  readonly #scrubber: LogScrubber;
  readonly #cleaner: LogCleaner;
  readonly #eraser: DeletedRecordEraser;
  readonly #quiescence: IdleReplicaSuspender;
  readonly #strays: DeletedTopicDirectoryRemover;
  readonly #topics: TopicMetrics;
  #closed = false;

  constructor(deps: PartitionManagerDeps, options: PartitionManagerOptions) {
    this.#deps = deps;
    const metrics = new PartitionMetrics(deps.metrics);
    const turn = new EndOfTurnQueue(deps.timers);
    this.#endOfTurn = turn;
    const { brokerId: localId, clusterId } = options;
    const table = this.table;
    const image = deps.image;
    this.#topics = new TopicMetrics({ ...deps, table }, options.topicMetricsMax);
    const reviewIsr = (partition: Partition): void => this.#isrManager.review(partition);
    const checks = new LogDamageChecks({ ...deps, metrics });
    this.damageChecks = checks;
    const { topicDefaults } = options;
    const settingsOf = (topic: LiveOrSoftDeletedTopic): TopicSettings =>
      this.reconciler.settingsOf(topic);
    const applyRetention = (partition: Partition): void => this.retention.applyTo(partition);
    this.holds = new HighWatermarkPauses({ ...deps, table });
    const archive = new BrokerTieredStorageManager(
      {
        ...deps,
        table,
        localId,
        settingsOf,
        applyRetention,
        holds: this.holds,
        describeErasure: () => ({
          erasureDeadlineMs: Math.max(0, this.#eraser.deadlineMs),
          erasureHolds: this.#eraser.holds(),
        }),
      },
      options.archive,
    );
    this.#archive = archive;
    this.deletions = new RecordDeletions({ ...deps, table, localId, topicDefaults, archive });
    if (options.hasFollowerReads === true) {
      this.#followerReads = new FollowerReads({
        ...deps,
        turn,
        table,
        localId,
        watchers: this.watchers,
        sessionTimeoutMs: options.sessionTimeoutMs,
        acknowledge: (followed) => this.client.find(followed)?.synced(),
        readableAt: (follower, led) => this.server.readableAt(follower, led),
      });
    }
    const leaseDeps = { ...deps, table, localId, clusterId, settingsOf };
    this.extendedLeases = new ExtendedBrokerLeases(options.sessionTimeoutMs, leaseDeps);
    const shared = {
      ...deps,
      extendedLeases: this.extendedLeases,
      turn,
      metrics,
      table,
      localId,
      clusterId,
      image,
      reviewIsr,
      checks,
      deletions: this.deletions,
      followerReads: this.#followerReads,
      starts: new FollowerLogStartAdvancer(deps),
      latency: new ExcessClientLatencyMonitor(),
      settingsOf,
      archive,
      remote: archive.reads,
      storeLoads: archive.storeLoads,
      prioritize: (topicId: string, number: number) => this.prioritize(topicId, number),
    };
    const brokerEpoch = (): BrokerEpoch => deps.brokerEpoch() ?? NOT_REGISTERED;
    this.appends = new PartitionAppender(shared);
    const readChecks = new PartitionReadChecks(shared);
    this.reader = new PartitionReader({ ...shared, readChecks });
    this.queries = new PartitionQueries({ ...shared, readChecks });
    this.newReplicas = new ReassignmentCatchUpTracker({
      ...shared,
      sentTo: (target, led) => this.server.sentTo(target, led),
    });
    this.repairs = new LogRepairs(shared);
    this.server = new ReplicationServer({
      ...shared,
      repairs: this.repairs,
      brokerEpoch,
      limitsOf: (led, follower) => this.newReplicas.limitsOf(led, follower),
    });
    const { space } = deps.directory;
    this.client = new ReplicationClient({ ...shared, brokerEpoch, space });
    const inSyncSets = new IsrManager({
      ...shared,
      topicDefaults,
      brokerEpoch,
      isClosed: () => this.#closed,
      tookUpMs: (id) => this.server.tookUpMs(id),
      propose: (led, replica, proposal) => this.#proposals.propose(led, replica, proposal),
    });
    this.#isrManager = inSyncSets;
    this.#proposals = new IsrProposals({ ...shared, inSyncSets });
    this.#reports = new ReplicaFailureReporter(shared);
    const partition: PartitionDeps = {
      ...shared,
      trafficOf: (topicId, topic) => this.#topics.trafficOf(topicId, topic),
      events: this.#events(),
      syncRounds: new FsyncScheduler(shared),
      leaderOptions: {
        localId,
        isHeld: () => this.holds.isHeld,
        get replicaLagMs() {
          return options.replicaLagMs;
        },
      },
    };
    this.#strays = new DeletedTopicDirectoryRemover({ ...deps, delayMs: options.strayDelayMs });
    const strays = this.#strays;
    this.reconciler = new ReplicaReconciler({
      ...shared,
      ...options,
      partition,
      strays,
      inSyncSets,
    });
    this.minOffsets = new MinCommittedOffsetReports(shared);
    this.retention = new Retention({
      ...options,
      ...shared,
      space,
      minOffsets: this.minOffsets,
      erasureDeadlineMs: () => this.#eraser.deadlineMs,
    });
    this.maintenance = new ReplicaMaintenance({
      ...shared,
      retention: this.retention,
      repairs: this.repairs,
      appends: this.appends,
      proposals: this.#proposals,
      reports: this.#reports,
      reconciler: this.reconciler,
      reviewPause: () => this.client.reviewPause(shared.image()),
      reviewQuiescence: (nowMs) => this.#quiescence.review(nowMs),
      retentionCheckMs: options.retentionCheckMs,
      quietMs: options.quietMs,
      fullnessOf: (id) => (id === localId ? space : this.server.fullnessOf(id)),
    });
    const isRecovering = (): boolean => this.reconciler.recovering !== undefined;
    this.receipts = new ProduceReceiptVerifier(shared);
    this.#scrubber = new LogScrubber({ ...shared, isRecovering }, options.scrub);
    const cleanerMetrics = new CleanerMetrics(deps.metrics);
    this.#cleaner = new LogCleaner(
      {
        ...shared,
        cleanerMetrics,
        isRecovering,
        leaderWallMs: (each) => (each.leader ? Infinity : this.client.leaderWallMs(each)),
        isComplete: ({ placement }) =>
          placement !== undefined && placement.isr.length === placement.replicas.length,
      },
      options.clean,
    );
    const isReady = (): boolean => this.reconciler.isRegistered && !isRecovering();
    this.#eraser = new DeletedRecordEraser(
      { ...shared, strays, isReady, retention: this.retention, cleaner: this.#cleaner },
      options.erase ?? { deadlineMs: -1, bytesPerSecond: Infinity },
    );
    this.#quiescence = new IdleReplicaSuspender(shared, options.quietMs, [
      this.maintenance,
      this.retention,
      this.#cleaner,
      this.#scrubber,
      this.#eraser,
      archive,
      ...(this.#followerReads ? [this.#followerReads] : []),
    ]);
  }

  routes(): RpcRoute[] {
    return [
      ...this.server.routes(),
      ...this.minOffsets.routes(),
      ...this.#archive.routes(),
      this.extendedLeases.route(),
      logRepairRoute(this.table),
      compactionProgressRpcRoute(this.table),
    ];
  }

  start(): void {
    this.reconciler.start();
    this.maintenance.start();
    this.#strays.start();
    this.#scrubber.start();
    this.#cleaner.start();
    this.#eraser.review();
    this.#followerReads?.start();
    this.#archive.imageChanged();
  }

  applyImage(delta: MetadataDelta, image: ClusterImage): void {
    if (this.#closed) return;
    this.reconciler.applyImage(delta);
    for (const { id } of delta.removedTopics) this.#hide(image.hiddenTopics.get(id));
    this.#archive.imageChanged();
    this.#quiescence.imageChanged(image);
    this.#strays.imageChanged(image);
    this.#eraser.review();
    this.#topics.imageChanged(delta);
    if (delta.brokers.length + delta.removedBrokers.length === 0) return;
    this.client.applyImage(image);
    this.#isrManager.brokersChanged(delta, image);
  }

  /** Makes a topic that was deleted, but can still be restored, unavailable to clients at once. */
  #hide(topic: LiveOrSoftDeletedTopic | undefined): void {
    topic?.partitions.forEach((_, number) => {
      const partition = this.table.find(topic.id, number);
      if (partition === undefined) return;
      partition.topicChanged(topic);
      partition.wake();
      this.watchers.roleChanged(partition);
    });
  }

  close(): void {
    this.#closed = true;
    this.#archive.close();
    this.appends.stop();
    this.deletions.close();
    this.reconciler.close();
    this.maintenance.close();
    this.extendedLeases.close();
    this.#strays.close();
    this.#scrubber.close();
    this.#cleaner.close();
    this.#eraser.close();
    this.#followerReads?.close();
    this.repairs.close();
    this.client.close();
    for (const partition of this.table.values()) partition.becomeIdle('SHUTTING_DOWN');
    this.server.close();
    this.#proposals.close();
    this.#reports.close();
    this.#endOfTurn.close();
  }

  /** Moves a log that a client is waiting for to the front of the logs to open, here and on the followers. */
  prioritize(topicId: string, number: number): void {
    this.reconciler.prioritize(topicId, number);
    const partition = this.table.find(topicId, number);
    if (partition?.leader?.replica.hasHeardInSync === false) this.server.askFor(partition);
  }

  #events(): PartitionEvents {
    return {
      committed: (partition, bytes) => this.watchers.committed(partition, bytes),
      followerSynced: (partition) => this.client.find(partition)?.synced(),
      followerSyncRefused: (partition, error) => this.client.find(partition)?.syncRefused(error),
      followerMoved: (partition) => this.#followerReads?.changed(partition),
      roleChanged: (partition) => {
        this.#followerReads?.changed(partition);
        this.client.roleChanged(partition, this.#deps.image());
        this.server.roleChanged(partition);
        this.watchers.roleChanged(partition);
        if (partition.leader !== undefined) this.#isrManager.review(partition);
        this.#reports.review(partition);
      },
      activityChanged: (partition) => {
        this.table.activityChanged(partition);
        this.minOffsets.activityChanged(partition);
      },
      ineligible: (partition) => this.#reports.review(partition),
      caughtUp: (partition) => this.reconciler.review(partition),
      damaged: (partition, damage) => this.repairs.damageFound(partition, damage),
      failed: (partition) => {
        this.#deps.directory.noteOffline(partition.name, partition.topicId);
        this.#reports.review(partition);
      },
    };
  }
}

const NOT_REGISTERED = -1 as BrokerEpoch;

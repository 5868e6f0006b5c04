/**
 * The facade for a broker's replicas. Services append and read through `PartitionIo`; the node
 * starts and stops the replicas, and asks for their status. The work is delegated to
 * `ReplicaManagerComponents`.
 */
import type { BrokerId, Offset } from '@relevo/base/ids';
import type { RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { PartitionLogEndOffset } from '@relevo/log/directory/clean-shutdown';
import type {
  ReportFloorsRequest,
  ReportFloorsResponse,
} from '@relevo/rpc/gen/cluster/group-floors';
import type { Partition } from './partition.ts';
import type {
  AppendOptions,
  AppendOutcome,
  RecordDeletionOutcome,
  LeaderEpochEndOutcome,
  LeaderEpochEndQuery,
  FollowerPartitionState,
  KnownProducer,
  LeaderPartitionState,
  MirroredPartitionWriter,
  OffsetLookupOutcome,
  OffsetQuery,
  OpenTransaction,
  DeadLetterFinder,
  PartitionAddress,
  PartitionIo,
  PartitionWatcher,
  PartitionReadOptions,
  PartitionReadOutcome,
  PartitionReadRefusal,
  TransactionMarker,
  TransactionVerificationNeed,
} from './partition-io.ts';
import { listOpenTransactions } from './known-producers.ts';
import { collectTopicLogSizes } from './log-sizes.ts';
import type { TopicLogSizes } from './log-sizes.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { ProduceReceiptVerifier } from './integrity/produce-receipt-verifier.ts';
import type { LogRecoveryProgress } from './integrity/log-recovery-queue.ts';
import { ReadCache } from './reading/read-cache.ts';
import type { ReassignmentCatchUpTracker } from './replication/reassignment-catch-up-tracker.ts';
import { ReplicaManagerComponents } from './replica-manager-components.ts';
import type { PartitionManagerDeps, PartitionManagerOptions } from './partition-manager-options.ts';

export type { PartitionManagerDeps, PartitionManagerOptions };

export interface BrokerReplicasStatus {
  readonly partitions: number;
  readonly leading: number;
  readonly following: number;
  /** Offline replicas by name, with the reason. */
  readonly offline: readonly { readonly partition: string; readonly reason: string }[];
  /**
   * The replicas that are damaged but still in use, each with a description of its repair status.
   */
  readonly damaged: BrokerReplicasStatus['offline'];
  /** The number of segments repaired since the broker started. */
  readonly repairedSegments: number;
  readonly stray: readonly string[];
  /**
   * The number of partitions whose metadata has changed, and whose local replicas are not updated
   * yet.
   */
  readonly pending: number;
  /** How many of the existing logs have been opened since startup. Undefined once all are open. */
  readonly recovering: LogRecoveryProgress | undefined;
  /** False until the cluster metadata shows that this broker has registered since it started. */
  readonly isRegistered: boolean;
  readonly links: readonly {
    readonly leader: BrokerId;
    readonly isUp: boolean;
    readonly partitions: number;
  }[];
  readonly followers: readonly BrokerId[];
}

export class PartitionManager implements PartitionIo {
  readonly receipts: ProduceReceiptVerifier;
  readonly newReplicas: ReassignmentCatchUpTracker;
  readonly mirrored: MirroredPartitionWriter = {
    append: (at, run, options) => this.#parts.appends.appendMirrored(at, run, options),
    deleteBefore: (at, offset, timeoutMs) =>
      new Promise((done) => this.#parts.deletions.delete(at, offset, timeoutMs, done, 'mirror')),
  };
  readonly #deps: PartitionManagerDeps;
  readonly #parts: ReplicaManagerComponents;

  constructor(deps: PartitionManagerDeps, options: PartitionManagerOptions) {
    this.#deps = deps;
    this.#parts = new ReplicaManagerComponents(deps, options);
    this.receipts = this.#parts.receipts;
    this.newReplicas = this.#parts.newReplicas;
  }

  /**
   * The RPC routes that other nodes call, such as followers and group coordinators. Clients use
   * `PartitionIo`.
   */
  routes(): RpcRoute[] {
    return this.#parts.routes();
  }

  reportMinCommittedOffsets(report: ReportFloorsRequest): ReportFloorsResponse {
    return this.#parts.minOffsets.report(report);
  }

  keepDeadLetters(finder: DeadLetterFinder): void {
    this.#parts.retention.deadLetters.finder = finder;
  }

  /** Starts the background work. Replicas lead or follow once the metadata shows this broker's new registration. */
  start(): void {
    this.#parts.start();
  }

  /** Applies a change of the cluster metadata. The dependency `image()` must already return the new metadata. */
  applyImage(delta: MetadataDelta, image: ClusterImage): void {
    this.#parts.applyImage(delta, image);
  }

  hasLease(): boolean {
    return this.#deps.lease.isValid();
  }

  hasExtendedLease({ topicId, partition }: PartitionAddress): boolean {
    return this.#parts.extendedLeases.covers(this.#parts.table.find(topicId, partition));
  }

  isConfirmed(): boolean {
    return this.#parts.extendedLeases.coversAll;
  }

  isIsolated(): boolean {
    return this.#parts.extendedLeases.isIsolated;
  }

  confirmLeadership({ topicId, partition }: PartitionAddress): Promise<boolean> {
    return this.#parts.extendedLeases.confirm(this.#parts.table.find(topicId, partition));
  }

  holdWatermarks(onTimeout: () => void): () => void {
    return this.#parts.holds.hold(onTimeout);
  }

  knowsLatest(at: PartitionAddress): boolean {
    return this.#deps.lease.isCertain() && this.knowsCommitted(at);
  }

  knowsCommitted({ topicId, partition }: PartitionAddress): boolean {
    return this.#parts.table.find(topicId, partition)?.knowsLatest === true;
  }

  untilCertain(): Promise<void> {
    return this.#deps.lease.untilCertain();
  }

  led(at: PartitionAddress): LeaderPartitionState | undefined {
    const led = this.#parts.queries.led(at);
    return led?.held.isHidden === true ? undefined : led;
  }

  followed(at: PartitionAddress): FollowerPartitionState | undefined {
    return this.#parts.queries.followed(at);
  }

  ledForMarkers(at: PartitionAddress): LeaderPartitionState | undefined {
    return this.#parts.queries.led(at);
  }

  append(
    at: PartitionAddress,
    batch: Uint8Array,
    options: AppendOptions,
    done: (outcome: AppendOutcome) => void,
  ): void {
    this.#parts.appends.append(at, batch, options, done);
  }

  verify(
    at: PartitionAddress,
    producerId: number,
    producerEpoch: number,
  ): TransactionVerificationNeed {
    return this.#parts.appends.verify(at, producerId, producerEpoch);
  }

  appendMarker(
    at: PartitionAddress,
    marker: TransactionMarker,
    timeoutMs: number,
    done: (outcome: AppendOutcome) => void,
  ): void {
    this.#parts.appends.appendMarker(at, marker, timeoutMs, done);
  }

  openTransactions(): readonly OpenTransaction[] {
    return listOpenTransactions(this.#parts.table, this.#deps.clock);
  }

  createReadCache(bytesMax: () => number): ReadCache {
    return new ReadCache(bytesMax, this.#deps);
  }

  read(
    at: PartitionAddress,
    options: PartitionReadOptions,
  ): PartitionReadOutcome | Promise<PartitionReadOutcome> {
    if (this.recovering !== undefined) this.#parts.prioritize(at.topicId, at.partition);
    this.#parts.retention.noteRead(at, options.offset);
    return this.#parts.reader.read(at, options);
  }

  offsetsFor(queries: readonly OffsetQuery[]): Promise<readonly OffsetLookupOutcome[]> {
    if (this.recovering !== undefined)
      for (const { topicId, partition } of queries) this.#parts.prioritize(topicId, partition);
    return this.#parts.queries.offsetsFor(queries);
  }

  epochEnds(queries: readonly LeaderEpochEndQuery[]): Promise<readonly LeaderEpochEndOutcome[]> {
    return this.#parts.queries.epochEnds(queries);
  }

  producers(at: PartitionAddress): readonly KnownProducer[] | PartitionReadRefusal {
    return this.#parts.queries.producers(at);
  }

  deleteBefore(
    at: PartitionAddress,
    offset: number,
    timeoutMs: number,
    done: (outcome: RecordDeletionOutcome) => void,
  ): void {
    this.#parts.deletions.delete(at, offset, timeoutMs, done);
  }

  damageReported(at: PartitionAddress, offset: number): void {
    const partition = this.#parts.table.find(at.topicId, at.partition);
    if (partition !== undefined) this.#parts.damageChecks.reported(partition, offset, 'client');
  }

  watch(watcher: PartitionWatcher): () => void {
    return this.#parts.watchers.add(watcher);
  }

  status(): BrokerReplicasStatus {
    let leading = 0;
    let following = 0;
    const offline: { partition: string; reason: string }[] = [];
    for (const { leader, follower, failure, name } of this.#parts.table.values()) {
      if (failure !== undefined) offline.push({ partition: name, reason: failure });
      else if (leader !== undefined) leading += 1;
      else if (follower !== undefined) following += 1;
    }
    return {
      partitions: this.#parts.table.size,
      leading,
      following,
      offline,
      damaged: [...this.#parts.table.active()]
        .filter(({ isPartlyDamaged: isDamagedInPart }) => isDamagedInPart)
        .map((each) => ({ partition: each.name, reason: this.#parts.repairs.describe(each) })),
      repairedSegments: this.#parts.repairs.repaired,
      stray: this.#parts.reconciler.stray,
      pending: this.#parts.reconciler.pending,
      recovering: this.#parts.reconciler.recovering,
      isRegistered: this.#parts.reconciler.isRegistered,
      links: this.#parts.client.links(),
      followers: this.#parts.server.followers,
    };
  }

  /** The sizes of the logs of these topics, or of all topics if the set is empty. */
  logSizes(topics: ReadonlySet<string>): readonly TopicLogSizes[] {
    return collectTopicLogSizes(this.#parts.table, topics, (partition) =>
      this.#parts.retention.kept(partition),
    );
  }

  /** How many of the existing logs have been opened since startup. Undefined once all are open. */
  get recovering(): LogRecoveryProgress | undefined {
    return this.#parts.reconciler.recovering;
  }

  get replicas(): Pick<LocalReplicaRegistry, 'values' | 'takeChanged'> {
    return this.#parts.table;
  }

  /** One replica on this broker, for tests and debugging. */
  partition(topicId: string, partition: number): Partition | undefined {
    return this.#parts.table.find(topicId, partition);
  }

  /**
   * The high watermarks by partition name, for the checkpoint that the owner of the data directory
   * writes at shutdown.
   */
  highWatermarks(): ReadonlyMap<string, Offset> {
    return this.#parts.maintenance.highWatermarks();
  }

  /** Returns the end offsets to save at shutdown, for the logs known to have lost no records. Call `close` first. */
  cleanEnds(): readonly PartitionLogEndOffset[] {
    return [...this.#parts.table.values()]
      .filter(({ isOpen, state }) => isOpen && state.endsCleanly)
      .map(({ topicId, number, endOffset }) => ({ topicId, partition: number, endOffset }));
  }

  /** Stops everything: pending requests are answered and streams end. The logs stay open. */
  close(): void {
    this.#parts.close();
  }
}

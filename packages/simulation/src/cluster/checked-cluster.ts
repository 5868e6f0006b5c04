/** A simulated cluster with the invariant checkers attached, and with helpers that wait until it is healthy. */
import { defined } from '@relevo/base/assert';
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import { hasRemoteOnlyRecords, archivePointerOf } from '@relevo/controller/parts/archive';
import type { PartitionImage } from '@relevo/controller/parts/partitions';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { parsePartitionName } from '@relevo/log/files/file-names';
import type { NodeStartOptions } from '@relevo/server/node-types';
import type {
  LeaderPartitionState,
  PartitionAddress,
  PartitionIo,
} from '@relevo/replicas/partition-io';
import { ArchiveReferenceChecker } from '../checkers/bucket.ts';
import { NodeDiskDamageTracker } from '../checkers/damage.ts';
import { PartitionAppendRecorder } from '../checkers/log-recorder.ts';
import type { ObservedBatchAppend } from '../checkers/log-recorder.ts';
import { formatPartitionState } from '../checkers/partition-metadata-invariant-checker.ts';
import { compareReplicas } from '../checkers/replica-checker.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import { InvariantMonitor } from './monitor.ts';
import { SimulatedCluster, LIVENESS_TIMEOUT_MS } from './simulated-cluster.ts';
import type { SimulatedClusterOptions } from './simulated-cluster.ts';

const LOOK_MS = 50;

export interface InvariantCheckedClusterOptions extends SimulatedClusterOptions {
  /** Selects the partitions whose written batches are copied for later checks. Default: none. */
  readonly isRecorded?: (partition: string) => boolean;
  /** Turns off the checks of the disks, for logs whose directories are not named `topic-partition`. Default: false. */
  readonly hasOddDirectories?: boolean;
}

interface Leader extends LeaderPartitionState {
  readonly broker: number;
  readonly partitions: PartitionIo;
  readonly at: PartitionAddress;
}

export class InvariantCheckedCluster extends SimulatedCluster {
  /** The nodes with destroyed data. A fault must register here first, so that the checkers excuse the loss. */
  readonly damage: NodeDiskDamageTracker = new NodeDiskDamageTracker();
  readonly monitor: InvariantMonitor;
  readonly recorder: PartitionAppendRecorder;
  /** Nodes that are not expected to run. */
  readonly absent: Set<number> = new Set();
  /** The on-disk names of the topics that were deleted for good. A new topic may reuse such a name. */
  readonly #purgedNames = new Set<string>();

  constructor(world: SimulationWorld, options: InvariantCheckedClusterOptions = {}) {
    super(world, options);
    if (options.hasOddDirectories === true)
      for (const id of this.ids) this.damage.markCorrupted(id);
    this.recorder = new PartitionAppendRecorder(
      world,
      this.replicas(),
      (name, broker) => options.isRecorded?.(name) === true && !this.#isPurged(name, broker),
    );
    this.monitor = new InvariantMonitor(this, this.damage, options.hasOddDirectories !== true);
  }

  get members(): number[] {
    return this.ids.filter((id) => !this.absent.has(id));
  }

  /** The newest metadata that any node has. */
  get image(): ClusterImage {
    return this.monitor.images.newest;
  }

  /** The latest leader of the quorum. */
  get controller(): number {
    return this.monitor.quorum.latest.leader;
  }

  /** The partitions of a topic, according to the newest metadata that any node has. */
  partitions(topic: string): readonly PartitionImage[] {
    return this.image.topicsByName.get(topic)?.partitions ?? [];
  }

  override replica(id: number): ReplicaOnDisk {
    const remote = (name: string): Uint8Array[] => {
      if (this.store === undefined) return [];
      const { topic, partition } = addressIn(name);
      const stored = this.image.topicsByStorageName.get(topic);
      const pointer = stored && archivePointerOf(this.image, stored.id, partition);
      return pointer && hasRemoteOnlyRecords(pointer)
        ? new ArchiveReferenceChecker(this.store).batches(pointer)
        : [];
    };
    return { ...super.replica(id), remote };
  }

  override boot(id: number): void {
    this.monitor.booted(id);
    super.boot(id);
  }

  /** Gives a node that is down an empty disk. */
  wipe(id: number): void {
    this.world.note('injury', this.hostOf(id), 'the disk is wiped');
    this.process(id).disk.wipe();
    this.damage.wiped(id);
  }

  /** Shuts the cluster's nodes down cleanly, one after the other. */
  async stopAll(): Promise<void> {
    for (const id of this.members)
      await this.world.within(`node ${id} has stopped`, LIVENESS_TIMEOUT_MS, this.stop(id));
  }

  /** Waits until `missing` returns an empty list. At the timeout, it fails with that list. */
  async until(
    missing: () => readonly string[],
    withinMs: number = LIVENESS_TIMEOUT_MS,
  ): Promise<void> {
    const deadlineMs = this.world.nowMs + withinMs;
    while (missing().length > 0) {
      if (this.world.nowMs > deadlineMs)
        throw new Error(`liveness: after ${withinMs} ms, ${missing().join('; ')}`);
      await this.world.sleep(LOOK_MS);
    }
  }

  /** Waits until nothing is unhealthy, and the preferred replicas lead. */
  async untilFullyHealthy(withinMs: number = LIVENESS_TIMEOUT_MS): Promise<void> {
    const sinceMs = this.world.nowMs;
    await this.until(() => this.healthProblems({ needsPreferredLeaders: true }), withinMs);
    if (this.world.nowMs > sinceMs) this.world.tally.wholeMs.push(this.world.nowMs - sinceMs);
  }

  /** Lists the cluster's health problems, such as unready nodes, stale metadata, or replicas out of sync. */
  healthProblems({
    needsPreferredLeaders = false,
  }: { needsPreferredLeaders?: boolean } = {}): string[] {
    const found = this.notReadyReasons(this.members);
    for (const id of this.members) {
      const node = this.node(id);
      if (!this.monitor.images.isCurrent(id)) found.push(`node ${id} has old metadata`);
      if (this.voters.includes(id) && node?.quorum()?.voters.length !== this.voters.length)
        found.push(`node ${id} does not know all voters`);
      found.push(...(node?.warnings() ?? []).map((text) => `node ${id}: ${text}`));
    }
    const { decommissioning, balancer } = this.image;
    for (const id of decommissioning)
      found.push(`M4: the decommission of broker ${id} does not end`);
    if (balancer.rebalance !== 'none') found.push('M4: the rebalance does not end');
    for (const topic of this.image.storedTopics.values()) {
      const { partitions } = topic;
      const name = topicLabelOf(topic);
      for (const [number, state] of partitions.entries()) {
        const { leader, isr, replicas } = state;
        if (state.move !== undefined)
          found.push(`M4: the move of ${partitionName(name, number)} does not end`);
        const isLed = needsPreferredLeaders ? leader === replicas[0] : leader >= 0;
        if (!isLed || isr.length < replicas.length)
          found.push(
            `${partitionName(name, number)} is not led or not in sync: ${formatPartitionState(state)}`,
          );
      }
    }
    return found;
  }

  /** The replicas of a partition, on the disks of their brokers. */
  replicasOf(name: string): ReplicaOnDisk[] {
    const { topic, partition } = addressIn(name);
    const ids: readonly number[] = this.#stored(topic)?.partitions[partition]?.replicas ?? this.ids;
    return this.replicas().filter(({ broker }) => ids.includes(broker));
  }

  /** The replicas of a partition, except those on nodes whose files were damaged. */
  intactReplicas(name: string): ReplicaOnDisk[] {
    return this.replicasOf(name).filter(({ broker }) => !this.damage.corruptedNodes.has(broker));
  }

  /** Describes how the replicas of a partition differ below the offset `end`. Empty if they are equal. */
  replicaDifferences(topic: string, partition: number, end: number): string[] {
    const replicas = this.replicasOf(partitionName(topic, partition));
    return compareReplicas(replicas, topic, partition, end).map((text) => `P1: ${text}`);
  }

  /** Describes the partitions known to `recorder` whose last stable offset is below their log end. */
  unstablePartitions(): string[] {
    return this.recorder.partitions.flatMap((name) => {
      const { lastStableOffset = -1, logEndOffset } = this.leaderOf(name) ?? {};
      return lastStableOffset === logEndOffset
        ? []
        : [`${name} is stable up to ${lastStableOffset} of ${logEndOffset}`];
    });
  }

  /** Each recorded partition's log, with its deleted and compacted batches. Call it when the cluster is healthy. */
  logs(): ReadonlyMap<string, readonly ObservedBatchAppend[]> {
    return new Map(
      this.recorder.partitions.map((name) => {
        const replica = defined(this.intactReplicas(name)[0], 'a partition has an intact replica');
        const start = this.leaderOf(name)?.logStartOffset ?? 0;
        const kept = this.recorder.logOf(replica, name).filter(({ offset }) => offset >= start);
        return [name, [...this.recorder.committedBelow(name, start), ...kept]];
      }),
    );
  }

  leaderOf(name: string): Leader | undefined {
    const { topic, partition } = addressIn(name);
    const at = { topicId: this.#stored(topic)?.id ?? '', partition };
    for (const broker of this.ids.filter((id) => this.serves(id))) {
      const partitions = this.parts(broker)?.partitions;
      const led = partitions?.ledForMarkers(at);
      if (partitions !== undefined && led !== undefined) return { ...led, broker, partitions, at };
    }
    return undefined;
  }

  protected override startOptionsOf(id: number): NodeStartOptions {
    return {
      ...super.startOptionsOf(id),
      onImage: (image) => {
        const before = this.image;
        this.monitor.imageChanged(id, image);
        for (const { id: topicId, storageName, partitions } of before.storedTopics.values()) {
          if (this.image.storedTopics.has(topicId)) continue;
          this.#purgedNames.add(storageName);
          for (const at of partitions.keys()) this.recorder.forget(partitionName(storageName, at));
        }
      },
    };
  }

  #stored(storageName: string): LiveOrSoftDeletedTopic | undefined {
    return this.image.topicsByStorageName.get(storageName);
  }

  /** Whether this log belongs to a permanently deleted topic. A broker with stale metadata may still write to it. */
  #isPurged(name: string, broker: number): boolean {
    const { topic } = addressIn(name);
    if (!this.#purgedNames.has(topic)) return false;
    const own = this.parts(broker)?.image().topicsByStorageName.get(topic);
    return own === undefined || own.id !== this.#stored(topic)?.id;
  }
}

const addressIn = (name: string): { topic: string; partition: number } =>
  defined(parsePartitionName(name), 'a log has the name of a partition');

/** Runs the invariant checkers as the cluster's state changes. `../checkers/README.md` lists when each one runs. */
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import type { NodeDiskDamageTracker } from '../checkers/damage.ts';
import { MetadataImageChecker } from '../checkers/image-checker.ts';
import { LogLineChecker } from '../checkers/log-lines.ts';
import { watchLogWritesOnDisk, watchJournalEntryReleases } from '../checkers/log-recorder.ts';
import { PartitionMetadataInvariantChecker } from '../checkers/partition-metadata-invariant-checker.ts';
import { checkReassignmentInvariants } from '../checkers/move-checker.ts';
import { PartitionChecker } from '../checkers/partition-checker.ts';
import { RaftInvariantChecker } from '../checkers/raft-invariant-checker.ts';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import type { SimulatedCluster } from './simulated-cluster.ts';

export class InvariantMonitor {
  readonly images: MetadataImageChecker = new MetadataImageChecker();
  readonly lines: LogLineChecker = new LogLineChecker();
  readonly quorum: RaftInvariantChecker;
  readonly partitions: PartitionChecker;
  /** Called whenever a node applies new cluster metadata, with the node's id and that metadata. */
  readonly imageListeners: Set<(id: number, image: ClusterImage) => void> = new Set();
  readonly #world: SimulationWorld;
  readonly #cluster: SimulatedCluster;
  readonly #damage: NodeDiskDamageTracker;
  #hasTruncated = false;
  #hasReleased = false;

  constructor(cluster: SimulatedCluster, damage: NodeDiskDamageTracker, readsLogs: boolean) {
    const { world } = cluster;
    const replicas = cluster.replicas();
    const ids = new Map(cluster.ids.map((id) => [cluster.hostOf(id), id]));
    this.#world = world;
    this.#cluster = cluster;
    this.#damage = damage;
    this.quorum = new RaftInvariantChecker(replicas, damage);
    this.partitions = new PartitionChecker({
      replicas,
      damage,
      count: (what) => world.count(what),
      nowMs: () => world.nowMs,
      image: () => this.images.newest,
      report: (anomalies) => this.#report(anomalies),
    });
    for (const replica of replicas) this.#watchDisk(replica);
    if (readsLogs)
      cluster.watchBrokers(({ partitions }, id) => this.partitions.watch(id, partitions));
    world
      .process(cluster.name === undefined ? 'watcher' : `${cluster.name}-watcher`)
      .boot((ports) => {
        const watcher = new PartitionMetadataInvariantChecker(ports, (text) =>
          this.#report([text]),
        );
        const unwatched = new Set(cluster.ids);
        cluster.watchBrokers(
          (_, id) => unwatched.delete(id) && watcher.follow(cluster.addressOf(id)),
        );
      });
    world.logListeners.add((line) => {
      const id = ids.get(line.process);
      if (id !== undefined) this.#report(this.lines.logged(line, damage.has(id)));
    });
    const ofOtherClusters = world.scheduler.afterEvent;
    world.scheduler.afterEvent = (owner) => {
      const id = ids.get(owner.name);
      if (id === undefined) ofOtherClusters?.(owner);
      else if (owner.alive) this.#afterEvent(id);
    };
  }

  booted(id: number): void {
    this.images.booted(id);
    this.quorum.booted(id);
    this.lines.booted(this.#cluster.hostOf(id));
    this.#report([...this.quorum.checkDisks(), ...this.partitions.checkReplicas('P6')]);
  }

  imageChanged(id: number, image: ClusterImage): void {
    const before = this.images.newest;
    this.#report(this.images.applied(id, image));
    for (const listener of this.imageListeners) listener(id, image);
    this.partitions.noteReplicationFactors(image);
    if (this.images.newest === before) return;
    this.#report(checkReassignmentInvariants(before, image, (what) => this.#world.count(what)));
    for (const topic of image.storedTopics.values()) {
      topic.partitions.forEach(({ leader, leaderEpoch, partitionEpoch, isr, replicas }, number) => {
        const was = before.storedTopics.get(topic.id)?.partitions[number];
        if (was?.partitionEpoch === partitionEpoch) return;
        if (leader >= 0 && leader !== was?.leader) this.#world.tally.elections++;
        this.#world.note(
          'leader',
          partitionName(topicLabelOf(topic), number),
          `leader ${leader}, epoch ${leaderEpoch}, in sync ${isr.join()} of ${replicas.join()}`,
        );
      });
    }
    this.partitions.imageChanged();
    this.#report(this.partitions.checkReplicas('P4'));
  }

  #afterEvent(id: number): void {
    const view = this.#cluster.node(id)?.quorum();
    if (view !== undefined) this.#report(this.quorum.checkView(id, view));
    if (this.#damage.olderCopies.has(id) && this.#cluster.serves(id))
      this.#report([`L6: broker ${id} serves with an older copy of its data directory`]);
    this.partitions.afterEvent(id);
    if (this.#hasReleased) this.#report(this.partitions.checkReplicas('P6'));
    this.#hasReleased = false;
    if (!this.#hasTruncated) return;
    this.#hasTruncated = false;
    this.#report([...this.quorum.checkDisks(), ...this.partitions.checkReplicas('P5')]);
  }

  #watchDisk({ broker, disk }: ReplicaOnDisk): void {
    const failed = new Set<string>();
    const truncated = new Set<string>();
    watchLogWritesOnDisk(this.#world, disk, (name, bytes) =>
      this.#report(this.partitions.written(broker, name, bytes)),
    );
    watchJournalEntryReleases(disk, () => (this.#hasReleased = true));
    disk.operationListeners.add((operation, path, error) => {
      if (!path.endsWith('.log')) return;
      if (operation === 'open') failed.delete(path);
      if (operation === 'truncate') truncated.add(path);
      if (operation === 'datasync' && truncated.delete(path)) this.#hasTruncated = true;
      if (operation === 'write' && failed.has(path))
        this.#report([`L3: node ${broker} writes to ${path} after an I/O error`]);
      if (error === 'IO' && (operation === 'write' || operation === 'datasync')) failed.add(path);
    });
  }

  /** Fails the run for each anomaly. It does not throw, because the code under test would catch that. */
  #report(anomalies: Iterable<string>): void {
    for (const anomaly of anomalies) this.#world.fail(new Error(anomaly));
  }
}

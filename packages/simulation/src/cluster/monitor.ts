/** Calls the checkers whenever something that they check can have changed. `../README.md` has the table. */
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import type { ReplicaOnDisk } from '../checkers/replica-checker.ts';
import { hostOf } from './simulated-cluster.ts';
import { watchAppends } from '../checkers/log-recorder.ts';
import type { ObservedCluster } from './checked-cluster.ts';
import type { World } from '../world/world.ts';
import { Damage } from '../checkers/damage.ts';
import { ImageChecker } from '../checkers/image-checker.ts';
import { PartitionChecker } from '../checkers/partition-checker.ts';
import { QuorumChecker } from '../checkers/quorum-checker.ts';

export class Monitor {
  readonly damage: Damage;
  readonly images: ImageChecker = new ImageChecker();
  readonly quorum: QuorumChecker;
  readonly partitions: PartitionChecker;
  /** Of the leaders of partitions. */
  elections = 0;
  readonly #world: World;
  readonly #observed: ObservedCluster;
  #hasTruncated = false;

  constructor(
    world: World,
    observed: ObservedCluster,
    damagedMax: number,
    count: (what: string) => void,
  ) {
    const replicas = observed.cluster.replicas();
    const ids = new Map(observed.cluster.ids.map((id) => [hostOf(id), id]));
    this.#world = world;
    this.#observed = observed;
    this.damage = new Damage(observed.injured, damagedMax);
    this.quorum = new QuorumChecker(replicas, this.damage);
    this.partitions = new PartitionChecker({
      replicas,
      count,
      damage: this.damage,
      image: () => this.images.newest,
      report: (anomalies) => this.#report(anomalies),
    });
    for (const replica of replicas) this.#watchDisk(replica);
    observed.watchBrokers(({ partitions }, id) => this.partitions.watch(id, partitions));
    world.scheduler.afterEvent = ({ name, alive }) => {
      const id = ids.get(name);
      if (id !== undefined && alive) this.#afterEvent(id);
    };
  }

  booted(id: number): void {
    this.images.booted(id);
    this.quorum.booted(id);
    this.#report([...this.quorum.checkDisks(), ...this.partitions.checkReplicas('P6')]);
  }

  imageChanged(id: number, image: ClusterImage): void {
    const before = this.images.newest;
    this.#report(this.images.applied(id, image));
    if (this.images.newest === before) return;
    for (const topic of image.topicsById.values()) {
      topic.partitions.forEach(({ leader, leaderEpoch, partitionEpoch, isr }, number) => {
        const was = before.topicsById.get(topic.id)?.partitions[number];
        if (was?.partitionEpoch === partitionEpoch) return;
        if (leader >= 0 && leader !== was?.leader) this.elections++;
        this.#world.note(
          'leader',
          partitionName(topic.name, number),
          `leader ${leader}, epoch ${leaderEpoch}, in sync ${isr.join()}`,
        );
      });
    }
    this.#report(this.partitions.checkReplicas('P4'));
  }

  #afterEvent(id: number): void {
    const view = this.#observed.cluster.node(id)?.quorum();
    if (view !== undefined) this.#report(this.quorum.viewed(id, view));
    if (this.damage.olderCopies.has(id) && this.#observed.serves(id))
      this.#report([`L6: broker ${id} serves with an older copy of its data directory`]);
    if (!this.#hasTruncated) return;
    this.#hasTruncated = false;
    this.#report([...this.quorum.checkDisks(), ...this.partitions.checkReplicas('P5')]);
  }

  #watchDisk({ broker, disk }: ReplicaOnDisk): void {
    const failed = new Set<string>();
    const truncated = new Set<string>();
    watchAppends(this.#world, disk, (name, bytes) =>
      this.#report(this.partitions.written(broker, name, bytes)),
    );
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

  /** It does not throw, because the code under test would catch that. */
  #report(anomalies: Iterable<string>): void {
    for (const anomaly of anomalies) this.#world.fail(new Error(anomaly));
  }
}

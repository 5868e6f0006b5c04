/**
 * The follower side of replication: one link to each broker that leads a partition followed here.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { FollowerReplicationConnection } from './follower-replication-connection.ts';
import type { FollowerReplicationConnectionDeps } from './follower-replication-connection.ts';
import type { FollowerRole, Partition } from '../partition.ts';
import type { FollowerPartitionReplicator } from './follower-partition-replicator.ts';

interface Deps extends FollowerReplicationConnectionDeps {
  readonly diskHangs?: () => boolean;
}

export class ReplicationClient {
  readonly #deps: Deps;
  readonly #links = new Map<BrokerId, FollowerReplicationConnection>();
  readonly #followed = new Map<Partition, FollowerRole>();
  #isPaused = false;
  #closed = false;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Whether the stream to each leader is up. */
  links(): { readonly leader: BrokerId; readonly isUp: boolean; readonly partitions: number }[] {
    return [...this.#links.values()].map(({ leaderId, isUp, size }) => ({
      leader: leaderId,
      isUp,
      partitions: size,
    }));
  }

  /** The role of the partition on this broker has changed. */
  roleChanged(partition: Partition, image: ClusterImage): void {
    if (this.#closed) return;
    const before = this.#followed.get(partition);
    const role = partition.follower;
    if (before === role) return;
    if (before !== undefined && before.leaderId !== role?.leaderId) {
      this.#links.get(before.leaderId)?.unfollow(partition);
    }
    this.#followed.delete(partition);
    if (role === undefined) return;
    this.#followed.set(partition, role);
    this.#link(role.leaderId, image)?.follow(partition, role);
  }

  /** The time of a followed partition's leader; see `FollowerReplicationConnection.leaderWallMs`. */
  leaderWallMs(partition: Partition): number | undefined {
    const role = this.#followed.get(partition);
    return role && this.#links.get(role.leaderId)?.leaderWallMs;
  }

  find(partition: Partition): FollowerPartitionReplicator | undefined {
    const role = this.#followed.get(partition);
    return role && this.#links.get(role.leaderId)?.find(partition);
  }

  /**
   * Updates the links when broker addresses or this broker's epoch have changed. Closes links
   * without partitions.
   */
  applyImage(image: ClusterImage): void {
    if (this.#closed) return;
    const epoch = this.#deps.brokerEpoch();
    this.#isPaused = this.#mustPause(image);
    for (const [leaderId, link] of this.#links) {
      const address = image.brokers.get(leaderId)?.peerAddress;
      const isNeeded = link.size > 0 && !this.#isPaused;
      if (isNeeded && link.address === address && link.brokerEpoch === epoch) continue;
      link.close();
      this.#links.delete(leaderId);
    }
    for (const [partition, role] of this.#followed) {
      if (this.#links.has(role.leaderId) || partition.follower !== role) continue;
      // Create the missing connections to leaders first. The next loop then adds all partitions of
      // a leader to its connection at once.
      this.#link(role.leaderId, image);
    }
    for (const [partition, role] of this.#followed) {
      const link = this.#links.get(role.leaderId);
      if (link !== undefined && link.find(partition) === undefined) link.follow(partition, role);
    }
  }

  /** Pauses replication while this broker is fenced with a hanging disk, or resumes it. Call it regularly. */
  reviewPause(image: ClusterImage): void {
    if (this.#isPaused !== this.#mustPause(image)) this.applyImage(image);
  }

  /**
   * Whether to stop replicating, because this broker's disk hangs and it is fenced. It could not
   * join an ISR anyway. Its blocking disk writes would only stall the Metadata requests with which
   * clients look for the new leaders.
   */
  #mustPause({ brokers }: ClusterImage): boolean {
    return this.#deps.diskHangs?.() === true && brokers.get(this.#deps.localId)?.fenced === true;
  }

  close(): void {
    this.#closed = true;
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    this.#followed.clear();
  }

  #link(leaderId: BrokerId, image: ClusterImage): FollowerReplicationConnection | undefined {
    let link = this.#links.get(leaderId);
    if (link !== undefined) return link;
    // The metadata may lack the leader's address. The next broker update then tries again.
    const address = image.brokers.get(leaderId)?.peerAddress;
    if (address === undefined || this.#isPaused) return undefined;
    link = new FollowerReplicationConnection(leaderId, address, this.#deps);
    this.#links.set(leaderId, link);
    return link;
  }
}

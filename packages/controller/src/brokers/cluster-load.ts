/**
 * What the brokers have told the active controller about their disks and replicas. It is not in the
 * metadata log: it changes all the time, and a new controller has it again within seconds.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '../image.ts';

/**
 * A read-only view of the brokers' latest reports on disks and replicas. Figures are a second or
 * two old.
 */
export interface ClusterLoad {
  /**
   * The broker's disk and replicas; undefined if it has not reported all its replicas to this
   * controller since it last registered. A broker that is away keeps its last report.
   */
  broker(id: BrokerId): BrokerLoad | undefined;
  /**
   * The size and write rate of a partition, as its leader reports them, or else its largest
   * replica. Undefined if no replica has reported.
   */
  partition(topicId: string, partition: number): ReplicaLoad | undefined;
}

export interface DiskLoad {
  /** The size of the file system, which other programs may use too. */
  readonly diskBytes: number;
  readonly freeBytes: number;
  /** The broker refuses appends when its disk has fewer free bytes than this. */
  readonly reserveBytes: number;
}

export interface BrokerLoad extends DiskLoad {
  /** The total size of the broker's replicas. */
  readonly logBytes: number;
  /**
   * The size and write rate of a replica; undefined if the broker has no such replica, or cannot
   * use its log.
   */
  replica(topicId: string, partition: number): ReplicaLoad | undefined;
  /** Returns how far this broker, as the partition's leader, has copied its log to each newly added replica. */
  copies(topicId: string, partition: number): readonly ReplicaCopyProgress[];
}

export interface ReplicaLoad {
  readonly bytes: number;
  /** How fast the log has grown in about the last ten seconds. */
  readonly writeBytesPerSecond: number;
}

/** A leader's progress in copying its log to a new replica on broker `target`; see `load.proto`. */
export interface ReplicaCopyProgress {
  readonly target: number;
  readonly remainingBytes: number;
  readonly bytesPerSecond: number;
  /** Why copying to the new replica is stalled, such as `paused`; empty if it is making progress. */
  readonly obstacle: string;
}

/**
 * Why copying from a leader to a new replica is stalled. `unconnected`: the replica does not fetch.
 * `unconfirmed`: the replica does not fsync what it receives. `damaged`: the leader cannot read its
 * log. `paused`: a throttle is set to 0. `outrun`: producers write faster than the copy proceeds.
 */
export type ReplicaCopyObstacle = 'unconnected' | 'unconfirmed' | 'damaged' | 'paused' | 'outrun';

/** A broker's report of its disk space, replica sizes and running copies; see `load.proto`. */
export interface LoadReport extends DiskLoad {
  readonly brokerEpoch: number;
  readonly sequence: number;
  readonly isFirst: boolean;
  readonly hasMore: boolean;
  readonly topics: readonly {
    readonly topicId: string;
    readonly replicas: readonly (ReplicaLoad & { readonly partition: number })[];
    readonly gone: readonly number[];
  }[];
  readonly copies: readonly (ReplicaCopyProgress & {
    readonly topicId: string;
    readonly partition: number;
  })[];
}

export class LoadReports implements ClusterLoad {
  readonly #image: () => ClusterImage;
  readonly #brokers = new Map<BrokerId, ReportedBroker>();

  constructor(image: () => ClusterImage) {
    this.#image = image;
  }

  /**
   * Applies a broker's incremental load report. Returns false if an earlier report is missing, or
   * the broker epoch is wrong. The broker must then send a full report.
   */
  receive(id: BrokerId, report: LoadReport): boolean {
    const { brokers, term } = this.#image();
    if (brokers.get(id)?.epoch !== report.brokerEpoch) return false;
    const known = this.#current(id);
    // Ignore a repeated report, or one that a later report has overtaken.
    if (known !== undefined && report.sequence <= known.sequence) return true;
    if (!report.isFirst && known?.sequence !== report.sequence - 1) return false;
    const broker =
      report.isFirst || known === undefined ? new ReportedBroker(report.brokerEpoch, term) : known;
    broker.apply(report);
    this.#brokers.set(id, broker);
    return true;
  }

  broker(id: BrokerId): BrokerLoad | undefined {
    const broker = this.#current(id);
    return broker?.isComplete === true ? broker : undefined;
  }

  partition(topicId: string, partition: number): ReplicaLoad | undefined {
    const topics: ReadonlyMap<string, LiveOrSoftDeletedTopic> = this.#image().storedTopics;
    const placement = topics.get(topicId)?.partitions[partition];
    let largest: ReplicaLoad | undefined;
    for (const id of placement?.replicas ?? []) {
      const replica = this.#current(id)?.replica(topicId, partition);
      if (replica === undefined) continue;
      if (id === placement?.leader) return replica;
      if (replica.bytes >= (largest?.bytes ?? 0)) largest = replica;
    }
    return largest;
  }

  /** Returns the broker's reported load, unless it dates from an earlier broker epoch or Raft term. */
  #current(id: BrokerId): ReportedBroker | undefined {
    const { brokers, term } = this.#image();
    const broker = this.#brokers.get(id);
    if (broker?.term === term && broker.epoch === brokers.get(id)?.epoch) return broker;
    this.#brokers.delete(id);
    return undefined;
  }
}

class ReportedBroker implements BrokerLoad {
  readonly epoch: number;
  readonly term: number;
  sequence = 0;
  isComplete = false;
  diskBytes = 0;
  freeBytes = 0;
  reserveBytes = 0;
  logBytes = 0;
  readonly #topics = new Map<string, Map<number, ReplicaLoad>>();
  readonly #copies = new Map<string, ReplicaCopyProgress[]>();

  constructor(epoch: number, term: number) {
    this.epoch = epoch;
    this.term = term;
  }

  replica(topicId: string, partition: number): ReplicaLoad | undefined {
    return this.#topics.get(topicId)?.get(partition);
  }

  copies(topicId: string, partition: number): readonly ReplicaCopyProgress[] {
    return this.#copies.get(`${topicId}-${partition}`) ?? [];
  }

  apply(report: LoadReport): void {
    this.sequence = report.sequence;
    this.isComplete ||= !report.hasMore;
    this.diskBytes = report.diskBytes;
    this.freeBytes = report.freeBytes;
    this.reserveBytes = report.reserveBytes;
    for (const { topicId, replicas, gone } of report.topics) {
      const known = this.#topics.get(topicId) ?? new Map<number, ReplicaLoad>();
      for (const partition of gone) {
        this.logBytes -= known.get(partition)?.bytes ?? 0;
        known.delete(partition);
      }
      for (const { partition, bytes, writeBytesPerSecond } of replicas) {
        this.logBytes += bytes - (known.get(partition)?.bytes ?? 0);
        known.set(partition, { bytes, writeBytesPerSecond });
      }
      if (known.size > 0) this.#topics.set(topicId, known);
      else this.#topics.delete(topicId);
    }
    if (report.hasMore) return;
    this.#copies.clear();
    for (const copy of report.copies) {
      const { topicId, partition } = copy;
      this.#copies.set(`${topicId}-${partition}`, [...this.copies(topicId, partition), copy]);
    }
  }
}

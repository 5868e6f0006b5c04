/**
 * Excludes idle replicas from the broker's periodic jobs, and wakes them when a job such as
 * retention has work for them. README.md says why no work is missed.
 *
 *     activity   after                                     visited by
 *     active     an append, a message, a change of the     all loops
 *                metadata, damage, or its deadline
 *     resting    one review without those, if nothing      background work: checkpoints, retention,
 *                waits (`Partition.hasNoPendingWork`)              compaction, uploads, erasure, scrubbing
 *     quiet      `replica.quiet.ms`, if nothing is due     no loop
 */
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import type { ExpiryClock } from '@relevo/base/expiry-clock';
import type { Clock } from '@relevo/base/ports';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { LogError } from '@relevo/log/files/log-error';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { Partition } from './partition.ts';

/** If the wall clock jumps this far, idle replicas recompute when their retention and other work is due. */
const CLOCK_JUMP_MS = 1000;
/** The most idle replicas that one periodic check tries to suspend, because closing their files takes time. */
const ATTEMPTS_PER_REVIEW = 2000;

/** A periodic job, such as retention or compaction, that skips idle replicas until it has work for them. */
export interface ReplicaBackgroundWork {
  /**
   * The time until this background job has work for the replica, if it stays idle; 0 or less means
   * now. When in doubt, return less: that only wakes the replica early, while more delays the work.
   */
  dueInMs(partition: Partition): number;
}

interface IdleReplicaSuspenderDeps {
  readonly clock: Clock;
  readonly expiry: ExpiryClock;
  readonly table: LocalReplicaRegistry;
}

export class IdleReplicaSuspender {
  readonly #deps: IdleReplicaSuspenderDeps;
  readonly #quietMs: number;
  readonly #work: readonly ReplicaBackgroundWork[];
  readonly #deadlines = new DeadlineQueue<Partition>();
  #image: ClusterImage = EMPTY_IMAGE;
  /** The wall clock minus the monotonic clock, when all deadlines were last computed. */
  #clockOffsetMs: number;
  /** How far the expiry time was behind the wall clock at the last review. */
  #expiryLagMs = 0;

  constructor(
    deps: IdleReplicaSuspenderDeps,
    quietMs: number,
    work: readonly ReplicaBackgroundWork[],
  ) {
    this.#deps = deps;
    this.#quietMs = quietMs;
    this.#work = work;
    this.#clockOffsetMs = deps.clock.wallMs() - deps.clock.monotonicMs();
  }

  /** Wakes the replicas whose deadlines have come, and quiesces idle ones. Call it periodically. */
  review(nowMs: number): void {
    const { clock, expiry, table } = this.#deps;
    const offsetMs = clock.wallMs() - clock.monotonicMs();
    if (Math.abs(offsetMs - this.#clockOffsetMs) > CLOCK_JUMP_MS) {
      this.#clockOffsetMs = offsetMs;
      this.#wakeAll();
    }
    const lagMs = clock.wallMs() - expiry.nowMs();
    // The expiry time has caught up, so work is due earlier than was computed.
    if (lagMs < this.#expiryLagMs - CLOCK_JUMP_MS) this.#wakeAll();
    this.#expiryLagMs = lagMs;
    for (let due; (due = this.#deadlines.takeExpired(nowMs));) due.wake();
    for (const partition of table.active()) {
      if (partition.idleSinceMs !== undefined && partition.hasNoPendingWork)
        partition.markInactive();
      else partition.idleSinceMs = Math.floor(nowMs);
    }
    let attempts = 0;
    for (const partition of table.inactive()) {
      const idleMs = nowMs - (partition.idleSinceMs ?? nowMs);
      if (idleMs < this.#quietMs || attempts++ === ATTEMPTS_PER_REVIEW) break;
      this.#tryToQuiesce(partition, nowMs);
    }
  }

  /** Wakes the idle replicas for which a metadata change, such as of broker settings, may make work due. */
  imageChanged(image: ClusterImage): void {
    const before = this.#image;
    this.#image = image;
    if (
      image.features !== before.features ||
      image.brokerSettings !== before.brokerSettings ||
      image.archive?.generation !== before.archive?.generation
    )
      return this.#wakeAll();
    if (image.mirroredTopics !== before.mirroredTopics) this.#mirrorsChanged(before, image);
    if (image.pointers === before.pointers) return;
    for (const [topicId, pointers] of image.pointers) {
      const old = before.pointers.get(topicId);
      if (pointers === old) continue;
      for (const [number, pointer] of pointers)
        if (pointer !== old?.get(number)) this.#deps.table.find(topicId, number)?.wake();
    }
  }

  /** Wakes idle replicas whose topic's mirroring state has changed, because retention resumes when mirroring ends. */
  #mirrorsChanged(before: ClusterImage, image: ClusterImage): void {
    for (const [topicId, { phase }] of before.mirroredTopics) {
      if (image.mirroredTopics.get(topicId)?.phase === phase) continue;
      for (const number of image.storedTopics.get(topicId)?.partitions.keys() ?? [])
        this.#deps.table.find(topicId, number)?.wake();
    }
  }

  #tryToQuiesce(partition: Partition, nowMs: number): void {
    if (!partition.hasNoPendingWork) return partition.wake();
    let dueInMs = Infinity;
    for (const work of this.#work) {
      dueInMs = Math.min(dueInMs, dueInMsOf(work, partition));
      if (dueInMs <= 0) return partition.wake();
    }
    if (dueInMs < Infinity) this.#deadlines.set(partition, Math.floor(nowMs + dueInMs));
    else this.#deadlines.delete(partition);
    partition.quiesce();
  }

  #wakeAll(): void {
    for (const partition of this.#deps.table.values()) partition.wake();
  }
}

/** Returns the time until the job is due. It is 0 for an unreadable log, so that the job reports the error. */
function dueInMsOf(work: ReplicaBackgroundWork, partition: Partition): number {
  try {
    return work.dueInMs(partition);
  } catch (error) {
    if (error instanceof LogError) return 0;
    throw error;
  }
}

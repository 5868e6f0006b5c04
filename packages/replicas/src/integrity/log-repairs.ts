/**
 * Repairs damaged logs with batches from other replicas (`log-repair.ts` of @relevo/log), one log
 * at a time. A damaged replica stays online, because its intact records may exist nowhere else.
 *
 *     damage ──> attempt ──> repaired
 *                  ↑   ├───> no replica returns some records: report their offsets ──┐
 *                  │   └───> impossible: `ReplicaCompletenessStateMachine` decides when the whole       │
 *                  │         log is copied again                                     │
 *                  └──────────────────────── after a pause ──────────────────────────┘
 */
import type { BrokerId, Offset } from '@relevo/base/ids';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogError } from '@relevo/log/files/log-error';
import { formatOffsetRangeList } from '@relevo/log/repair/offset-ranges';
import type { PartitionLog } from '@relevo/log/partition/partition-log';
import type { Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';
import { RepairSourceReplica } from './repair-calls.ts';
import { logFollowerNeedsDamagedRecords, logDamagedReplicaInUse } from './advice.ts';

/** The first pause between attempts to repair a log. It doubles up to `PAUSE_MAX_MS`. */
const PAUSE_MIN_MS = 100;
const PAUSE_MAX_MS = 5_000;
/**
 * A leader with a damaged log resigns if the repair takes longer than this. It does not resign at
 * once, because a follower may have to truncate its log, and that fails in a damaged segment.
 */
const HAND_OVER_MS = 500;
/**
 * If a segment is damaged again after this many repairs within `REPEATS_WITHIN_MS`, repairs do not
 * help and are given up.
 */
const REPEATS_MAX = 5;
const REPEATS_WITHIN_MS = 600_000;
/** A repair that has not ended after this time is logged as an error. */
const STUCK_MS = 60_000;
const REMEMBERED_MAX = 100;

export interface LogRepairsDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'logger' | 'transport'
> {
  readonly metrics: PartitionMetrics;
  readonly image: () => ClusterImage;
  readonly localId: BrokerId;
}

interface Repair {
  readonly partition: Partition;
  readonly log: PartitionLog;
  readonly sinceMs: number;
  pauseMs: number;
  dueMs: number;
  /** The offsets that the repair could not get from any replica, as they were last logged. */
  reported: string;
  isStuck: boolean;
}

export class LogRepairs {
  readonly #deps: LogRepairsDeps;
  readonly #open = new Map<Partition, Repair>();
  readonly #abandoned = new WeakSet<Partition>();
  readonly #recent = new WeakMap<Partition, { segment: Offset; atMs: number }[]>();
  readonly #notCopied = new WeakMap<Partition, BrokerId[]>();
  #peers: readonly RepairSourceReplica[] = [];
  #timer: TimerHandle | undefined;
  #repaired = 0;
  #isWorking = false;
  #closed = false;

  constructor(deps: LogRepairsDeps) {
    this.#deps = deps;
  }

  /** The number of segments repaired since the broker started. */
  get repaired(): number {
    return this.#repaired;
  }

  /**
   * Starts a repair if possible. Returns true if the damaged log stays online, because it is being
   * repaired or no other replica can replace it.
   */
  damageFound(partition: Partition, damage: LogError): boolean {
    partition.wake();
    if (this.#startRepair(partition, damage)) return true;
    const { state, name } = partition;
    const situation = partition.replicationContext();
    const need = situation === undefined ? 'none' : state.neededRole(situation);
    if (need === 'none') return false;
    if (state.keptInUse()) logDamagedReplicaInUse(this.#deps.logger, name, damage.message, need);
    return true;
  }

  /** Takes a damaged log offline, unless it is being repaired or the partition cannot do without this replica. */
  review(partition: Partition): void {
    const damage = partition.isPartlyDamaged ? partition.log.damage : undefined;
    if (damage !== undefined && !this.damageFound(partition, damage))
      partition.log.goOfflineIfDamaged();
  }

  /** Logs once that a follower cannot catch up, because this leader's log is damaged at `from`. */
  cannotCopy(partition: Partition, follower: BrokerId, from: Offset): void {
    const logged = this.#notCopied.get(partition) ?? [];
    if (!partition.isPartlyDamaged || logged.includes(follower)) return;
    // Do not warn about the stuck follower yet if the damaged records may still be repaired.
    if (partition.state.condition !== 'needed' && partition.log.repair.missing.length === 0) return;
    this.#notCopied.set(partition, [...logged, follower]);
    logFollowerNeedsDamagedRecords(this.#deps.logger, partition.name, follower, from);
  }

  /**
   * Begins to repair a damaged log from other replicas, unless its repair is already running.
   * Returns false if the log cannot be repaired.
   */
  #startRepair(partition: Partition, damage: LogError): boolean {
    if (this.#open.has(partition)) return true;
    const { clock, logger } = this.#deps;
    if (this.#closed || this.#abandoned.has(partition)) return false;
    logger.warn('a log is damaged: repairing it from other replicas', {
      partition: partition.name,
      reason: damage.message,
    });
    const nowMs = clock.monotonicMs();
    const times = { sinceMs: nowMs, dueMs: nowMs, pauseMs: PAUSE_MIN_MS };
    this.#open.set(partition, {
      partition,
      log: partition.log,
      reported: '',
      isStuck: false,
      ...times,
    });
    this.#schedule();
    return true;
  }

  has(partition: Partition): boolean {
    return this.#open.has(partition);
  }

  /**
   * Whether a repair takes so long that another replica should lead. False if no replica has the
   * damaged records, because another leader would not help then.
   */
  isSlow(partition: Partition, nowMs: number): boolean {
    const repair = this.#open.get(partition);
    return repair?.reported === '' && nowMs - repair.sinceMs > HAND_OVER_MS;
  }

  /** Describes, for operators, the repair status of a damaged replica that is still in use. */
  describe(partition: Partition): string {
    const { repair, damage } = partition.log;
    if (repair.missing.length > 0) {
      return `no intact copy of offsets ${formatOffsetRangeList(repair.missing)} was found`;
    }
    const next = this.has(partition) ? 'is being repaired' : 'waits for a new copy';
    return `it ${next} (${damage?.message ?? 'damaged'})`;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    for (const peer of this.#peers) peer.close();
  }

  #schedule(): void {
    if (this.#isWorking || this.#closed || this.#open.size === 0) return;
    const { clock, timers } = this.#deps;
    const next = [...this.#open.values()].reduce((a, b) => (b.dueMs < a.dueMs ? b : a));
    this.#timer?.cancel();
    const delayMs = Math.max(0, next.dueMs - clock.monotonicMs());
    this.#timer = timers.after(delayMs, () => void this.#work(next));
  }

  async #work(repair: Repair): Promise<void> {
    const { partition, log } = repair;
    this.#isWorking = true;
    this.#peers = this.#peersOf(partition);
    const obstacle = await this.#attempt(repair);
    if (!this.#isInUse(repair) || log.repair.recheckDamage().length === 0)
      this.#open.delete(partition);
    else if (obstacle !== undefined) this.#giveUp(partition, obstacle);
    else this.#tryLater(repair);
    for (const peer of this.#peers) peer.close();
    this.#isWorking = false;
    this.#schedule();
  }

  #isInUse({ partition, log }: Repair): boolean {
    const isOpen = partition.isOpen && partition.failure === undefined;
    return isOpen && log.state === 'online' && !this.#closed;
  }

  /**
   * Tries once to repair each damaged segment. If no later attempt can succeed, returns the reason.
   */
  async #attempt(repair: Repair): Promise<string | undefined> {
    const { clock, logger, metrics } = this.#deps;
    const { partition, log } = repair;
    for (const { from: segment } of log.repair.recheckDamage()) {
      if (!this.#isInUse(repair)) return undefined;
      const atMs = clock.monotonicMs();
      const recent = (this.#recent.get(partition) ?? []).filter(
        (each) => atMs - each.atMs < REPEATS_WITHIN_MS,
      );
      if (recent.filter((each) => each.segment === segment).length >= REPEATS_MAX) {
        return `segment ${segment} is damaged again after ${REPEATS_MAX} repairs`;
      }
      const outcome = await log.repair.run(segment, this.#peers);
      if (outcome.kind === 'impossible') return outcome.why;
      if (outcome.kind !== 'repaired') continue;
      this.#recent.set(partition, [...recent, { segment, atMs }].slice(-REMEMBERED_MAX));
      this.#repaired += 1;
      metrics.repairedSegments.add(1);
      metrics.repairBytes.add(outcome.bytes);
      logger.warn('repaired a damaged segment', {
        partition: partition.name,
        segment,
        fetchedOffsets: formatOffsetRangeList(outcome.fetched),
        fetchedBytes: outcome.bytes,
        tookMs: Math.round(clock.monotonicMs() - repair.sinceMs),
        do: 'check the disk',
      });
    }
    return this.#blocker(repair);
  }

  #blocker({ partition, log }: Repair): string | undefined {
    const last = log.repair.missing.at(-1);
    const inSync = this.#peers.filter(({ isInSync }) => isInSync);
    if (last === undefined || inSync.length === 0) return undefined;
    // Give up the repair if this replica leads, and the damaged records are at or above the high
    // watermark. The followers cannot copy those records, so replication would be stuck there.
    const blocks = partition.leader !== undefined && last.from >= partition.highWatermark;
    return blocks ? 'the damaged records were not replicated yet' : undefined;
  }

  #giveUp(partition: Partition, why: string): void {
    this.#open.delete(partition);
    this.#abandoned.add(partition);
    this.#deps.logger.warn('could not repair a damaged log: it must be copied again', {
      partition: partition.name,
      why,
    });
    this.review(partition);
  }

  #tryLater(repair: Repair): void {
    const { clock, logger } = this.#deps;
    repair.dueMs = clock.monotonicMs() + repair.pauseMs;
    repair.pauseMs = Math.min(2 * repair.pauseMs, PAUSE_MAX_MS);
    const offsets = formatOffsetRangeList(repair.log.repair.missing);
    if (offsets === '') this.#reportIfStuck(repair);
    if (offsets === repair.reported) return;
    repair.reported = offsets;
    if (offsets === '') return;
    const silent = this.#peers.filter(({ state }) => state !== 'answers').map(({ id }) => id);
    logger.error('no intact copy of damaged records was found', {
      partition: repair.partition.name,
      offsets,
      do:
        silent.length > 0
          ? `start or check broker ${silent.join(', ')}, which may have them; the repair then continues`
          : 'no replica has them: restore the segment from a backup, or let readers skip them (seek)',
    });
  }

  /**
   * Logs an error, once, if a repair takes too long although each record has an intact copy. That
   * happens when the batches from different replicas cannot be joined into one log.
   */
  #reportIfStuck(repair: Repair): void {
    const { clock, logger } = this.#deps;
    if (repair.isStuck || clock.monotonicMs() - repair.sinceMs < STUCK_MS) return;
    repair.isStuck = true;
    logger.error('a damaged log is still not repaired', {
      partition: repair.partition.name,
      segments: formatOffsetRangeList(repair.log.repair.recheckDamage()),
      do: 'bring all other replicas in sync, and check their disks; the repair then continues',
    });
  }

  /** The other replicas, from which a repair can read. The in-sync ones come first. */
  #peersOf(partition: Partition): RepairSourceReplica[] {
    const { image, localId, transport } = this.#deps;
    const known = partition.placement;
    if (known === undefined) return [];
    return [...new Set([...known.isr, ...known.replicas])]
      .filter((id) => id !== localId)
      .map((id) => {
        const broker = image().brokers.get(id);
        const address = broker?.fenced === false ? broker.peerAddress : undefined;
        const isInSync = known.isr.includes(id) || known.elr.includes(id);
        return new RepairSourceReplica({ id, address, isInSync, partition }, transport);
      });
  }
}

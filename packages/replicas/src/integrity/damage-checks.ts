/**
 * Handles reports from followers and clients that records from this leader arrived damaged. A
 * report may be false, so the leader checks that part of its log. If the log is damaged, it is
 * repaired (`log-repairs.ts`). Otherwise the damage happened in transit, and a warning is logged.
 *
 *     report ──> not the leader, offset not in the log, check running, or too soon: ignored
 *            └─> check ──> damaged: the log is repaired
 *                      └─> intact: log a line, and no further check of this partition for a while
 *
 * Ignoring a report is safe, because every read for a fetch is checked anyway. Followers and
 * clients are rate-limited separately, so that false reports from clients cannot suppress a
 * follower's.
 */
import { LogError } from '@relevo/log/files/log-error';
import type { Clock, Logger } from '@relevo/base/ports';
import type { BrokerId, Offset } from '@relevo/base/ids';
import type { Partition } from '../partition.ts';
import type { PartitionMetrics } from '../partition-metrics.ts';

/** Pause after a check that found no damage, before the next check of that partition. */
export const DAMAGE_RECHECK_PAUSE_MS = 10_000;
/** When a client or follower reports damaged records, this many bytes of the log are checked from that offset on. */
const CHECKED_BYTES = 1024 * 1024;
/**
 * A client's report of damaged data makes the broker check its log. At most this many such checks
 * run at once, over all partitions.
 */
export const CLIENT_DAMAGE_CHECKS_MAX = 4;

export interface LogDamageChecksDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: PartitionMetrics;
}

export type DamageReportOrigin = { readonly follower: BrokerId } | 'client';

/**
 * When a check of the log last found no damage, in monotonic time. Checks that clients and
 * followers have triggered are tracked separately.
 */
interface LastIntact {
  follower: number;
  client: number;
}

export class LogDamageChecks {
  readonly #deps: LogDamageChecksDeps;
  readonly #checking = new Set<Partition>();
  readonly #lastIntact = new WeakMap<Partition, LastIntact>();
  #forClients = 0;

  constructor(deps: LogDamageChecksDeps) {
    this.#deps = deps;
  }

  /**
   * Handles a report that data from this leader arrived damaged, by checking the log. `offset` is
   * where the damaged data began.
   */
  reported(partition: Partition, offset: number, by: DamageReportOrigin): void {
    const isClient = by === 'client';
    const kind = isClient ? 'client' : 'follower';
    this.#deps.metrics.damageReports.add(1);
    if (partition.leader === undefined || !partition.isOpen || partition.failure !== undefined) {
      return;
    }
    const { log, highWatermark } = partition;
    const end = isClient ? highWatermark : log.logEndOffset;
    if (offset < log.localLogStartOffset || offset >= end) return;
    if (this.#checking.has(partition)) return;
    if (isClient && this.#forClients >= CLIENT_DAMAGE_CHECKS_MAX) return;
    const found = this.#lastIntact.get(partition);
    const nowMs = this.#deps.clock.monotonicMs();
    if (found !== undefined && nowMs - found[kind] < DAMAGE_RECHECK_PAUSE_MS) return;
    this.#checking.add(partition);
    if (isClient) this.#forClients += 1;
    const settled = (): void => {
      this.#checking.delete(partition);
      if (isClient) this.#forClients -= 1;
    };
    log.check(offset as Offset, CHECKED_BYTES).then(
      () => {
        settled();
        this.#foundIntact(partition, offset, by);
      },
      (error: unknown) => {
        settled();
        // A LogError needs no handling here: the log has reported its damage itself.
        if (!(error instanceof LogError)) throw error;
      },
    );
  }

  #foundIntact(partition: Partition, offset: number, by: DamageReportOrigin): void {
    const found = this.#lastIntact.get(partition) ?? { follower: -Infinity, client: -Infinity };
    found[by === 'client' ? 'client' : 'follower'] = this.#deps.clock.monotonicMs();
    this.#lastIntact.set(partition, found);
    this.#deps.logger.warn('records arrived damaged, but the log here is intact', {
      partition: partition.name,
      offset,
      ...(by === 'client' ? { at: 'a client' } : { at: `broker ${by.follower}` }),
      do: 'check the memory and the network of both hosts',
    });
  }
}

/**
 * Logs a warning when records cannot be written for some seconds, and a message when writes resume.
 * It logs nothing while the whole cluster is unreachable, which the client reports separately.
 */
import type { TimerHandle } from '@relevo/base/ports';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { ConnectionStatusTracker } from '@relevo/client-connection/connection-status';
import type { ProducerPartitionSender } from './producer-partition-sender.ts';

const LOOK_MS = 1_000;
/** How long records wait before it is worth a warning. */
const WARN_AFTER_MS = 5_000;
/** After a cluster outage, stalls are not logged for this long, because brokers first have to elect leaders. */
const WARN_AFTER_OUTAGE_MS = 10_000;
/** The minimum time between two warnings about stalled partitions. */
const INTERVAL_MS = 30_000;

export class ProducerStallLogger {
  readonly #ports: Pick<ClientPorts, 'clock' | 'timers' | 'logger'>;
  readonly #contact: ConnectionStatusTracker;
  readonly #active: ReadonlySet<ProducerPartitionSender>;
  /** The partitions that were logged as stalled, and have had no successful write since. */
  readonly #stalled = new Set<ProducerPartitionSender>();
  #timer: TimerHandle | undefined;
  #quietUntilMs = -Infinity;

  /** `active` is the producer's live set of the partitions that have unacknowledged batches. */
  constructor(
    ports: Pick<ClientPorts, 'clock' | 'timers' | 'logger'>,
    contact: ConnectionStatusTracker,
    active: ReadonlySet<ProducerPartitionSender>,
  ) {
    this.#ports = ports;
    this.#contact = contact;
    this.#active = active;
  }

  /** Starts the timer that checks for stalled partitions. Call it for each new batch. */
  watch(): void {
    if (this.#timer !== undefined) return;
    const { clock, timers } = this.#ports;
    const sinceMs = clock.monotonicMs();
    this.#timer = timers.after(LOOK_MS, () => {
      this.#timer = undefined;
      // If this timer is seconds late, our event loop was blocked, and responses may be waiting
      // unread. Skip this check for stalled partitions.
      if (clock.monotonicMs() - sinceMs > WARN_AFTER_MS - LOOK_MS) this.watch();
      else this.#checkForStalls();
    });
  }

  written(writer: ProducerPartitionSender): void {
    if (!this.#stalled.delete(writer) || this.#stalled.size > 0) return;
    this.#ports.logger.info('records are written again', { partition: writer.name });
  }

  forget(writer: ProducerPartitionSender): void {
    this.#stalled.delete(writer);
  }

  /** Stops checking for stalled partitions while the producer is idle. `watch` starts it again. */
  stopWatching(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #checkForStalls(): void {
    if (this.#active.size > 0) this.watch();
    const { clock, logger } = this.#ports;
    const nowMs = clock.monotonicMs();
    if (this.#contact.status.state === 'disconnected') {
      this.#quietUntilMs = nowMs + WARN_AFTER_OUTAGE_MS;
    }
    if (nowMs < this.#quietUntilMs) return;
    const late = [...this.#active].filter(
      (writer) => nowMs - writer.waitingSinceMs >= WARN_AFTER_MS && !this.#stalled.has(writer),
    );
    const [first] = late;
    if (first === undefined) return;
    for (const writer of late) this.#stalled.add(writer);
    this.#quietUntilMs = nowMs + INTERVAL_MS;
    logger.warn('records cannot be written, still trying', {
      partition: first.name,
      partitionCount: late.length,
      forMs: Math.round(nowMs - first.waitingSinceMs),
      why: first.delayReason,
    });
  }
}

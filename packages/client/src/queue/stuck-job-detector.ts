/** Notices jobs that hang, and handlers that keep failing. */
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { HeldJob } from '@relevo/client-core/work/held-job';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { SlowRecordMonitor } from '../group/slow-records.ts';
import type { RecordsBeingHandled } from '../group/slow-records.ts';
import type { HandlerHealthReport, StuckHandlerRecord } from '../handlers/handler-state.ts';
import { errorClassAndCodeText } from '../health/failures.ts';

type WatchPorts = Pick<InjectableIoPorts, 'clock' | 'timers' | 'logger'>;

interface Failures extends TopicPartition {
  readonly offset: number;
  readonly failures: number;
  readonly error: string;
  readonly firstMs: number;
  readonly lastMs: number;
}

const CHECK_EVERY_MS = 2_000;
/** Handler failures are forgotten after this time, because an idle worker has no success that would clear them. */
const FAILURES_KEPT_MS = 60_000;

export class StuckJobDetector {
  /** The job that is being processed in each of the worker's concurrency slots. */
  readonly current: (HeldJob | undefined)[] = [];
  readonly slowRecords: SlowRecordMonitor;
  readonly #ports: WatchPorts;
  #failures: Failures | undefined;
  #timer: TimerHandle | undefined;

  constructor(group: string, ports: WatchPorts) {
    this.slowRecords = new SlowRecordMonitor(group, ports);
    this.#ports = ports;
  }

  start(): void {
    this.slowRecords.check(this.#busy());
    const quietMs = this.#ports.clock.monotonicMs() - (this.#failures?.lastMs ?? 0);
    if (quietMs > FAILURES_KEPT_MS) this.#failures = undefined;
    this.#timer = this.#ports.timers.after(CHECK_EVERY_MS, () => this.start());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  succeeded(): void {
    this.#failures = undefined;
  }

  failed({ topic, record: { partition, offset } }: HeldJob, thrown: unknown): void {
    const lastMs = this.#ports.clock.monotonicMs();
    const { failures = 0, firstMs = lastMs } = this.#failures ?? {};
    const error = errorClassAndCodeText(thrown);
    this.#failures = { topic, partition, offset, failures: failures + 1, error, firstMs, lastMs };
  }

  state(): HandlerHealthReport {
    const troubles: StuckHandlerRecord[] = [];
    if (this.#failures !== undefined) {
      const { firstMs, lastMs, ...last } = this.#failures;
      troubles.push({ kind: 'failing', ...last, forMs: Math.round(lastMs - firstMs) });
    }
    return this.slowRecords.stateOf(this.#busy(), troubles);
  }

  #busy(): RecordsBeingHandled<TopicPartition>[] {
    return this.current.flatMap((job) => {
      if (job === undefined) return [];
      const { partition, offset } = job.record;
      return { id: job, ownership: { topic: job.topic, partition }, offset, lastOffset: offset };
    });
  }
}

/** Logs warnings when an instance stops committing, or when its event time stops advancing. */
import { partitionName } from '@relevo/base/ids';
import { partitionEventTimes } from '@relevo/domain/stream-times';
import type { StoredStateStoreInfo } from '@relevo/domain/stream-topology';
import type { StreamsMetrics } from '../metrics.ts';
import type { StreamTaskHost } from '../task/task-state.ts';
import type { AssignedTask } from './assigned-task.ts';
import { runPeriodically } from './maintenance.ts';
import type { StreamsMaintenanceDeps } from './maintenance.ts';

const INTERVAL_MS = 1_000;
const WARN_AFTER_MS = 5_000;

interface StandstillDeps extends StreamsMaintenanceDeps, Pick<StreamTaskHost, 'warn'> {
  readonly assigned: ReadonlySet<AssignedTask>;
}

export class StreamsStallWatch {
  times: StreamsMetrics['times'] = [];
  readonly #deps: StandstillDeps;
  readonly #stores: readonly StoredStateStoreInfo[];
  #timesReadMs = 0;

  constructor(deps: StandstillDeps) {
    this.#deps = deps;
    this.#stores = deps.plan.describe().stores;
    void runPeriodically(deps, INTERVAL_MS, 'could not measure the lag', () =>
      this.#checkCommits(),
    );
    if (deps.plan.timePeers.size > 0)
      void runPeriodically(deps, INTERVAL_MS, 'could not read the event times', () =>
        this.#checkTimes(),
      );
  }

  async #checkCommits(): Promise<void> {
    const { admin, assigned, signal, warn } = this.#deps;
    for (const { blockedSinceMs, sources, endOffsets } of [...assigned]) {
      const forMs = Date.now() - (blockedSinceMs ?? Infinity);
      if (forMs < INTERVAL_MS) continue;
      if (forMs >= WARN_AFTER_MS) {
        const names = sources.map(({ topic, partition }) => partitionName(topic, partition));
        warn('a call of mapAsync or of a serializer has not ended; see the option timeout', {
          step: `read ${names.join(', ')}`,
          why: `the commit has waited for ${Math.round(forMs / 1_000)} s`,
        });
      }
      // Look up the end offsets for the lag metric, as a blocked task's partitions are not fetched.
      for (const { topic, partition } of sources) {
        const [end] = await admin.listOffsets({ topic, partitions: [partition], signal });
        if (end !== undefined) endOffsets.set(topic, end.offset);
      }
    }
  }

  async #checkTimes(): Promise<void> {
    const { member, plan, warn } = this.#deps;
    const all = partitionEventTimes(this.#stores, await member.groupOffsets());
    const passedMs = Date.now() - this.#timesReadMs;
    this.#timesReadMs += passedMs;
    const before = new Map(this.times.map((at) => [partitionName(at.topic, at.partition), at]));
    this.times = all
      .filter((at) => member.topicIdOf(at) !== undefined)
      .map((at) => {
        const last = before.get(partitionName(at.topic, at.partition));
        return { ...at, stillMs: last?.timeMs === at.timeMs ? last.stillMs + passedMs : 0 };
      });
    // Do not warn before the first record, because no window is waiting yet.
    if (all.every(({ timeMs }) => timeMs === null)) return;
    const { idleMs, commitIntervalMs } = plan.graph.settings;
    const limitMs = WARN_AFTER_MS + commitIntervalMs + (idleMs === Infinity ? 0 : idleMs);
    for (const { topic, partition, timeMs, stillMs, holdsBack } of this.times) {
      if (holdsBack.length === 0 || stillMs < limitMs) continue;
      const state = timeMs === null ? 'has no time yet' : `is at ${new Date(timeMs).toISOString()}`;
      warn('the time of a partition stands still, so windows and timers wait', {
        step: holdsBack.join(', '),
        why: `${partitionName(topic, partition)} ${state}; check its timestamps, and the option idle`,
      });
    }
  }
}

/**
 * Derives liveness and readiness from the state of a client's consumers, workers and producers.
 *
 * A disconnected client counts as live, because a restart would only lose buffered records. A
 * hanging handler is excused during a cluster outage, because it may just be waiting for a send.
 */
import type { Clock } from '@relevo/base/ports';
import { compareStallCauses } from '@relevo/base/stall-causes';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { checkOptionNames, checkedNumber } from '@relevo/client-connection/options';
import type { OpenConsumersAndWorkers } from '../open-readers.ts';
import type { AwakeAccumulatorTracker } from '../producer/awake-accumulator-tracker.ts';
import type { ClientShutdown } from '../client-shutdown.ts';
import type {
  RawClientHealth,
  Health,
  HealthOptions,
  HealthProblem,
  PartHealth,
} from './health.ts';

interface HealthDeps {
  readonly clock: Clock;
  readonly metadata: ClientMetadataManager;
  readonly readers: OpenConsumersAndWorkers;
  readonly producers: AwakeAccumulatorTracker;
  readonly shutdown: ClientShutdown;
}

/** A problem is reported only after this long. Shorter ones are ordinary: a failover, a retry, a transaction. */
const LASTING_MS = 5_000;
const HANGING_MS = 600_000;
/** The lowest allowed `hangingMs` option. Consumers report a handler as hanging only after this long. */
const HANGING_MS_MIN = 30_000;

export class ClientHealthEvaluator {
  readonly #deps: HealthDeps;
  #hasClientStopped = false;
  #outageSeenMs = -Infinity;

  constructor(deps: HealthDeps) {
    this.#deps = deps;
    deps.metadata.onFailure(() => (this.#hasClientStopped = true));
  }

  check(options: HealthOptions): Health {
    checkOptionNames('call of health', options, { hangingMs: true });
    const { hangingMs = HANGING_MS } = options;
    if (hangingMs !== Infinity)
      checkedNumber('hangingMs', hangingMs, HANGING_MS_MIN, Number.MAX_SAFE_INTEGER);
    const { clock, metadata, shutdown } = this.#deps;
    const activities = this.#deps.readers.activities();
    const readers = activities.map((each) => reportedHealthOf(each.name, each));
    const writers = this.#writerHealth();
    const messagesOf = (cause: HealthProblem['cause'], minMs = 0): string[] =>
      [...readers, ...writers].flatMap(({ name, problems }) => {
        const first = problems.find((each) => each.cause === cause && (each.forMs ?? 0) >= minMs);
        return first === undefined ? [] : `${name}: ${first.message}`;
      });

    const { status } = metadata.contact;
    const disconnected = status.state === 'connected' ? [] : [`disconnected: ${status.reason}`];
    const outages = [...disconnected, ...messagesOf('unavailable')];
    if (outages.length > 0) this.#outageSeenMs = clock.monotonicMs();
    const isClusterToBlame = clock.monotonicMs() - this.#outageSeenMs < hangingMs;
    const fatal = messagesOf('stopped').concat(
      isClusterToBlame ? [] : messagesOf('hanging', hangingMs),
    );
    const waitsForCluster = disconnected.length > 0 && !shutdown.hasBegun;
    const isLive = !this.#hasClientStopped && (fatal.length === 0 || waitsForCluster);

    const starting = activities
      .filter(({ isMember, state }) => isMember && state === 'starting')
      .map(({ name }) => `${name}: it has not joined yet`);
    const closing = shutdown.hasBegun ? ['close was called'] : [];
    const rejected = [...messagesOf('refused'), ...messagesOf('superseded')];
    const reasons = [...fatal, ...rejected, ...outages, ...starting, ...closing];
    return { isLive, isReady: reasons.length === 0, reasons, readers, writers };
  }

  readers(): PartHealth[] {
    return this.#deps.readers.activities().map((each) => reportedHealthOf(each.name, each));
  }

  #writerHealth(): PartHealth[] {
    const byTopic = Map.groupBy(this.#deps.producers.waits(), ({ topic }) => topic);
    return [...byTopic].map(([topic, problems]) =>
      reportedHealthOf(`the writers of topic "${topic}"`, { state: 'working', problems }),
    );
  }
}

/** Turns raw activity into what is reported: problems that have lasted, the main one first. */
export function reportedHealthOf(name: string, activity: RawClientHealth): PartHealth {
  const { state, oldestUnfinishedMs } = activity;
  const problems = activity.problems
    .filter(({ forMs = Infinity }) => forMs >= LASTING_MS)
    .map((each) => (each.forMs === undefined ? each : { ...each, forMs: Math.round(each.forMs) }))
    .toSorted(compareStallCauses);
  return {
    name,
    state: problems.length > 0 && state !== 'failed' ? 'stalled' : state,
    ...(oldestUnfinishedMs !== undefined && { oldestUnfinishedMs: Math.round(oldestUnfinishedMs) }),
    problems,
  };
}

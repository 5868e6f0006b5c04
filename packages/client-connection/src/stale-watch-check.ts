/**
 * Finds out whether the watched broker's metadata is stale, which that broker may not know. There are
 * two reasons to suspect it: another broker has named a leader that the watch has not, or the watch
 * names no controller. The client then asks another broker for its version, and leaves a watch that
 * does not reach that version soon.
 *
 * The watch stays open meanwhile. So a cluster that has no controller at all loses no watcher, and gets
 * only small questions at growing intervals.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { backoffMs } from '@relevo/base/retry';
import type { RetryPolicy } from '@relevo/base/retry';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import type { ClusterMetadata, MetadataUpdate } from '@relevo/rpc/gen/client/metadata';
import type { AnyAvailableBrokerCaller } from './any-available-broker-caller.ts';
import type { ClientPorts } from './client-ports.ts';
import type { ClusterView } from './cluster-view.ts';
import type { MetadataWatch } from './metadata-watch.ts';

/** The waits before another broker is asked. */
const QUESTIONS: RetryPolicy = { initialMs: 500, maxMs: 8_000 };
const QUESTION = { what: 'comparing the metadata', timeoutMs: 3_000, attemptMs: 1_000 };
/** How long a watch may lag behind another broker. It tells its version at least twice in this time. */
const LAG_MAX_MS = 1_000;

/** Since when the watched brokers have named no controller, in monotonic ms, and a message for people. */
export interface MissingControllerObservation {
  readonly sinceMs: number;
  readonly why: string;
}

interface WatchCheckDeps {
  readonly ports: ClientPorts;
  readonly view: ClusterView;
  readonly anyBroker: AnyAvailableBrokerCaller;
  readonly watch: () => MetadataWatch | undefined;
}

export class StaleMetadataWatchCheck {
  doubt: MissingControllerObservation | undefined;
  readonly #deps: WatchCheckDeps;
  #questions = 0;
  /** Set from a suspicion until another broker has answered. */
  #question: TimerHandle | undefined;
  #verdict: TimerHandle | undefined;
  #isClosed = false;

  constructor(deps: WatchCheckDeps) {
    this.#deps = deps;
  }

  onUpdate(address: string, { controllerId }: MetadataUpdate): void {
    if (controllerId >= 0) {
      this.doubt = undefined;
      this.#questions = 0;
      return;
    }
    const sinceMs = this.doubt?.sinceMs ?? this.#deps.ports.clock.monotonicMs();
    const why = `the broker at ${address} has no contact with a controller, so its metadata may be stale, and no better broker answers`;
    this.doubt = { sinceMs, why };
    this.scheduleCheck();
  }

  /** Compares the watch with another broker soon. */
  scheduleCheck(): void {
    if (this.#isClosed || this.#question !== undefined) return;
    const { timers, random } = this.#deps.ports;
    const waitMs = backoffMs(QUESTIONS, this.#questions++, random);
    this.#question = timers.after(waitMs, () => void this.#askOtherBroker());
  }

  /** Ends the watch if it is still worse than this answer of another broker after `LAG_MAX_MS`. */
  compare({ clusterId, version, controllerId }: ClusterMetadata): void {
    const { ports, view } = this.#deps;
    const watch = this.#deps.watch();
    if (this.#isClosed || watch === undefined || clusterId !== view.clusterId) return;
    // A watch that has not answered yet has a timeout of its own.
    const isWorse = (): boolean =>
      watch.version > 0 &&
      (watch.version < version || (controllerId >= 0 && this.doubt !== undefined));
    if (!isWorse()) return;
    this.#verdict ??= ports.timers.after(LAG_MAX_MS, () => {
      this.#verdict = undefined;
      if (isWorse()) watch.cancel('its metadata is older than that of other brokers');
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#question?.cancel();
    this.#verdict?.cancel();
  }

  async #askOtherBroker(): Promise<void> {
    const { ports, view, anyBroker, watch } = this.#deps;
    // The answer for one topic is small, and has the version of all metadata.
    const request = {
      topics: view
        .topics()
        .slice(0, 1)
        .map(({ name }) => name),
    };
    const options = { ...QUESTION, avoid: watch()?.address };
    try {
      this.compare(await anyBroker.call(MetadataService.getMetadata, request, options));
    } catch (error) {
      ports.logger.debug('no other broker tells its metadata', { error: errorMessageOf(error) });
    }
    this.#question = undefined;
  }
}

/**
 * Tracks whether this node's metadata is up to date. It may be stale right after a start, and while
 * the broker is fenced. The node must then not tell a client that something does not exist.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { isWallClockSettled } from '@relevo/base/ports';
import type { Clock, Timers } from '@relevo/base/ports';
import { isUnfencingComplete } from '@relevo/controller/brokers/cold-start';
import type { ClusterImage } from '@relevo/controller/image';
import type { ControllerAdminClient } from './admin-client.ts';
import type { BrokerLease } from '@relevo/replicas/lease';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import type { BrokerLifecycle } from './broker-lifecycle.ts';

/**
 * Timeout for getting the committed metadata index from the controller, and again for applying the
 * metadata up to it.
 */
const CATCH_UP_MS = 2000;
const UNSETTLED =
  'the node is asking the others for the time, after a start or a jump of its clock';

export class MetadataFreshness {
  readonly #publisher: MetadataPublisher;
  /** The broker's session with the controller. Undefined if this node is not a broker. */
  readonly #lifecycle: BrokerLifecycle | undefined;
  #isInformed = false;
  #firstElections: Promise<boolean> | undefined;

  readonly #controller: Pick<ControllerAdminClient, 'committedIndex'>;
  readonly #clock: Clock;
  readonly #timers: Timers;
  /**
   * The running attempt to catch up with the controller's metadata. Callers that arrive meanwhile
   * share one further attempt, `#next`.
   */
  #catchingUp: Promise<void> | undefined;
  #next: Promise<void> | undefined;

  constructor(deps: {
    readonly clock: Clock;
    readonly timers: Timers;
    readonly publisher: MetadataPublisher;
    readonly controller: Pick<ControllerAdminClient, 'committedIndex'>;
    readonly lifecycle: BrokerLifecycle | undefined;
  }) {
    this.#clock = deps.clock;
    this.#timers = deps.timers;
    this.#publisher = deps.publisher;
    this.#controller = deps.controller;
    const lifecycle = (this.#lifecycle = deps.lifecycle);
    // A broker counts as caught up with the metadata from the first time it is unfenced. Record
    // that at once, because the broker may be fenced again before anybody reads `isInformed`.
    lifecycle?.onFenced((fenced) => {
      if (fenced) return;
      this.#isInformed = true;
      this.#firstElections ??= this.#until((image) =>
        isUnfencingComplete(image, lifecycle.brokerId),
      );
    });
  }

  /** False until this node has caught up with the cluster after its start. */
  get isInformed(): boolean {
    return this.#caughtUp();
  }

  /**
   * Throws LEADER_NOT_AVAILABLE if this node has not caught up with the cluster since its start.
   */
  assertInformed(): void {
    if (!this.#caughtUp()) throw this.#refusal();
  }

  /**
   * Waits until this node's metadata has caught up with the controller's, as is needed before
   * telling a client that a topic does not exist. Rejects with LEADER_NOT_AVAILABLE if that fails.
   * Concurrent callers share requests to the controller.
   */
  async untilCurrent(): Promise<void> {
    if (!this.#caughtUp() || !this.isCurrent) throw this.#refusal();
    // If a catch-up with the controller is already running, wait for the next one. The running one
    // may have begun before the metadata change that this caller needs to see.
    const before = this.#catchingUp;
    if (before === undefined) {
      this.#catchingUp = this.#catchUp().finally(() => (this.#catchingUp = undefined));
      return this.#catchingUp;
    }
    // Ignore an error of the catch-up that is already running (`before`): the caller that started
    // it gets that error.
    this.#next ??= before
      .catch(() => undefined)
      .then(() => {
        this.#next = undefined;
        return this.untilCurrent();
      });
    return this.#next;
  }

  async #catchUp(): Promise<void> {
    let index: number;
    try {
      index = await this.#controller.committedIndex(CATCH_UP_MS);
    } catch (error) {
      const message =
        'this broker could not ask the controller whether its metadata is current: retry shortly ' +
        `(${errorMessageOf(error)})`;
      throw new ApiError('LEADER_NOT_AVAILABLE', message, { cause: error });
    }
    if (await this.#until((image) => image.index >= index)) return;
    const message = 'this broker has not received the latest metadata in time: retry shortly';
    throw new ApiError('LEADER_NOT_AVAILABLE', message);
  }

  /**
   * Waits briefly for the elections that follow this broker's first unfencing. A client that got
   * metadata in their middle would drop thousands of leaders, and have to ask again for each topic.
   */
  async untilFirstElections(): Promise<void> {
    await this.#firstElections;
  }

  /** Waits until this node's metadata meets a condition. Resolves with false after a timeout. */
  #until(isMet: (image: ClusterImage) => boolean): Promise<boolean> {
    if (isMet(this.#publisher.image())) return Promise.resolve(true);
    return new Promise((resolve) => {
      const end = (isReached: boolean): void => {
        unsubscribe();
        timer.cancel();
        resolve(isReached);
      };
      const timer = this.#timers.after(CATCH_UP_MS, () => end(false));
      const unsubscribe = this.#publisher.subscribe((_, image) => {
        if (isMet(image)) end(true);
      });
    });
  }

  /** Whether this node's metadata can be assumed to be up to date. False while the broker is fenced. */
  get isCurrent(): boolean {
    return this.#lifecycle?.fenced !== true;
  }

  /**
   * Why this node is out of touch with the cluster, and should get no traffic; undefined if it is
   * not.
   */
  get isolationReason(): string | undefined {
    if (this.#publisher.controller() === undefined) return 'no active controller is known';
    const lifecycle = this.#lifecycle;
    if (lifecycle && lifecycle.brokerEpoch === undefined) return 'the broker is not registered yet';
    if (lifecycle?.fenced) return 'the broker is fenced';
    return isWallClockSettled(this.#clock) ? undefined : UNSETTLED;
  }

  /** The age of the metadata of a node that is out of touch, in ms. Undefined if it is in touch, Infinity if it cannot tell. */
  get staleForMs(): number | undefined {
    if (this.isolationReason === undefined) return undefined;
    return this.#lifecycle?.metadataAgeMs ?? Infinity;
  }

  /**
   * Returns the broker's lease: its right to act as a leader, which lasts while its heartbeats are
   * confirmed. It does not count while the time is in doubt, because a leader stamps and checks records by it.
   */
  leaseOf(lifecycle: BrokerLifecycle): BrokerLease {
    const clock = this.#clock;
    return {
      isValid: () => lifecycle.hasStrictLease && isWallClockSettled(clock),
      isValidOrExtended: () => !lifecycle.fenced && isWallClockSettled(clock),
      leftMs: () => (isWallClockSettled(clock) ? lifecycle.leaseLeftMs : undefined),
      isCertain: () => lifecycle.certain,
      untilCertain: () => lifecycle.untilCertain(),
      whyInvalid: () =>
        lifecycle.hasStrictLease ? `${UNSETTLED}: retry shortly` : this.#isolationMessage(),
    };
  }

  #caughtUp(): boolean {
    if (!this.#isInformed) {
      this.#isInformed =
        this.#lifecycle === undefined
          ? this.#publisher.controller() !== undefined
          : !this.#lifecycle.fenced;
    }
    return this.#isInformed;
  }

  #refusal(): ApiError {
    return new ApiError('LEADER_NOT_AVAILABLE', this.#isolationMessage());
  }

  #isolationMessage(): string {
    if (!this.#isInformed) {
      return 'this broker is starting and does not know the cluster yet: ask another broker';
    }
    return (
      'this broker is fenced, or has had no contact with a controller for longer than its session: ' +
      'refresh the metadata and ask another broker'
    );
  }
}

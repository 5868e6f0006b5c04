/** This broker keeps a worker in its share group. Locks do not depend on membership, so a failed heartbeat is only repeated. */
import { ApiError, messageOf } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import type { QueueSubscription } from '@relevo/rpc/gen/client/queues';
import {
  checkNotOwnTopic,
  checkReadable,
  deadLetterTopicIn,
} from './queue-checks.ts';
import { checkQueue } from './queue-stream.ts';
import type { QueueDoorDeps } from './queue-stream.ts';

const JOIN_EPOCH = 0;
const LEAVE_EPOCH = -1;
/** How long to wait for a coordinator or controller when joining. */
const PATIENCE_MS = 10_000;
const ISOLATION = 'share.isolation.level';

export interface Worker {
  readonly subscription: QueueSubscription;
  readonly memberId: string;
  readonly host: string;
}

export class QueueMember {
  readonly #worker: Worker;
  readonly #deps: QueueDoorDeps;
  #epoch = JOIN_EPOCH;
  #timer: TimerHandle | undefined;
  /** The latest heartbeat; undefined: none was sent. */
  #heartbeat: Promise<unknown> | undefined;
  #leaving: Promise<void> | undefined;

  constructor(worker: Worker, deps: QueueDoorDeps) {
    this.#worker = worker;
    this.#deps = deps;
  }

  /** Joins and stores the settings. Returns the version of the metadata that has them; undefined: the worker has left meanwhile. */
  async join(): Promise<number | undefined> {
    const { standing, image, queueSettings } = this.#deps;
    const { subscription } = this.#worker;
    await this.#patiently(() => standing.untilCurrent());
    checkQueue(image(), subscription);
    for (const topic of subscription.topics) checkReadable(image(), topic);
    this.#checkDeadLetterTopic();
    const { group, settings: set } = subscription;
    const steps = [
      () => queueSettings.change({ group, set, validateOnly: true }),
      // The heartbeat comes before the settings, because it refuses the name of a consumer group.
      () => this.#beat(),
      () => queueSettings.change({ group, set }),
      () => this.#storeDefaults(),
    ];
    for (const step of steps) {
      await this.#patiently(async () => (this.#leaving === undefined ? step() : undefined));
    }
    if (this.#leaving !== undefined) return undefined;
    this.#beatLater();
    return image().index;
  }

  /** Never rejects: if the coordinator does not hear of it, the session expires. */
  leave(): Promise<void> {
    this.#timer?.cancel();
    this.#leaving ??= this.#leave();
    return this.#leaving;
  }

  async #leave(): Promise<void> {
    if (this.#heartbeat === undefined) return;
    await Promise.allSettled([this.#heartbeat]);
    await this.#send(LEAVE_EPOCH).catch((error: unknown) => this.#log(error));
  }

  #checkDeadLetterTopic(): void {
    const { topics, settings } = this.#worker.subscription;
    const topic = deadLetterTopicIn(settings);
    if (topic === '') return;
    checkReadable(this.#deps.image(), topic);
    checkNotOwnTopic(settings, topics);
  }

  /** Kafka's defaults would skip the jobs that are already waiting, and deliver those of aborted transactions. */
  async #storeDefaults(): Promise<void> {
    const { queueSettings, shares, image } = this.#deps;
    const { group } = this.#worker.subscription;
    const set = new Map([['share.auto.offset.reset', 'earliest']]);
    const hasIsolation = image().groupSettings.get(group)?.has(ISOLATION) === true;
    // A group that Kafka clients already use keeps its isolation level.
    if (!hasIsolation && (await shares.describe(group)).length === 0)
      set.set(ISOLATION, 'read_committed');
    await queueSettings.change({ group, set, onlyIfUnset: true });
  }

  async #beat(): Promise<void> {
    const heartbeat = this.#send(this.#epoch);
    this.#heartbeat = heartbeat;
    // After any failure, the next heartbeat joins again.
    this.#epoch = JOIN_EPOCH;
    this.#epoch = await heartbeat;
  }

  #beatLater(): void {
    if (this.#leaving !== undefined) return;
    const { heartbeatIntervalMs, sessionTimeoutMs } = this.#deps.queueSettings.of(
      this.#worker.subscription.group,
    );
    this.#timer = this.#deps.timers.after(
      Math.min(heartbeatIntervalMs, sessionTimeoutMs / 3),
      () => {
        void this.#beat()
          .catch((error: unknown) => this.#log(error))
          .then(() => this.#beatLater());
      },
    );
  }

  async #send(memberEpoch: number): Promise<number> {
    const { subscription, memberId, host } = this.#worker;
    const { group, clientId } = subscription;
    const topics = memberEpoch === JOIN_EPOCH ? subscription.topics : undefined;
    const request = {
      group,
      memberId,
      memberEpoch,
      topics,
      rack: undefined,
      caller: { clientId, host },
    };
    return (await this.#deps.groups.call('shareHeartbeat', request)).memberEpoch;
  }

  async #patiently(step: () => Promise<void>): Promise<void> {
    const { clock, timers, random } = this.#deps;
    const endMs = clock.monotonicMs() + PATIENCE_MS;
    for (let attempt = 0; ; attempt++) {
      try {
        return await step();
      } catch (error) {
        const canRetry =
          error instanceof ApiError && error.retriable && this.#leaving === undefined;
        if (!canRetry || clock.monotonicMs() >= endMs) throw error;
      }
      await new Promise<void>(
        (resume) => void timers.after(backoffMs(FAILOVER_RETRY, attempt, random), resume),
      );
    }
  }

  #log(error: unknown): void {
    const { subscription, memberId } = this.#worker;
    this.#deps.logger.debug('a heartbeat for a worker failed', {
      group: subscription.group,
      memberId,
      error: messageOf(error),
    });
  }
}

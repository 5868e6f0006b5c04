/**
 * Stores the state of a session at its coordinator. Writes have sequence numbers, and only one is
 * in flight. Changes made meanwhile are combined into the next write.
 */
import { ApiError } from '@relevo/base/errors';
import type { RetryPolicy } from '@relevo/base/retry';
import { nextTurn } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { topicStateError } from '@relevo/controller/topics/topic-state';
import type {
  MqttOutboxTargetPartition,
  MqttConnectionRef,
  PendingWillOrQos2Message,
  MqttDeliveryProgress,
  MqttSessionCalls,
  StoredSubscription,
} from '@relevo/coordination/mqtt/session-calls';
import type { CallRefusal } from '@relevo/coordination/shard';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import { retryWhile } from '@relevo/node/coordinators/retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';

/** How long a call to a session's coordinator is retried. It is longer than any failover. */
const RETRY_TIMEOUT_MS = 10_000;
/**
 * The backoff for calls to a session's coordinator. It is slower than usual, because thousands of
 * sessions may retry at once.
 */
const RETRY: RetryPolicy = { initialMs: 200, maxMs: 2_000 };

export interface SessionStoreDeps extends RetryDeps {
  readonly image: () => ClusterImage;
  readonly coordinators: InternalTopicCoordinatorRouter<
    MqttSessionCalls,
    MqttOutboxTargetPartition
  >;
}

export interface StorableMqttSession {
  readonly id: MqttConnectionRef;
  readonly progress: MqttDeliveryProgress;
  readonly subscriptions: readonly StoredSubscription[];
}

/** Returns an error if the MQTT sessions that read this topic may not change, as during a cluster switchover. */
export const mqttSessionFrozenError = (
  image: ClusterImage,
  topic: string,
): CallRefusal | undefined =>
  topicStateError(
    image,
    image.topicsByName.get(topic)?.id,
    'progress',
    'use or change its MQTT sessions',
  );

export const mqttSessionLostError = (): ApiError =>
  new ApiError('FENCED_INSTANCE_ID', 'this connection has lost its session: connect again');

/**
 * Calls the coordinator of a client's session, with retries during a failover and while the
 * coordinator is too busy.
 */
export function callMqttSessionCoordinator<Kind extends keyof MqttSessionCalls>(
  deps: SessionStoreDeps,
  kind: Kind,
  request: MqttSessionCalls[Kind][0],
  clientId: string,
): Promise<MqttSessionCalls[Kind][1]> {
  const { clock, coordinators } = deps;
  const endMs = clock.monotonicMs() + RETRY_TIMEOUT_MS;
  return retryWhile(
    deps,
    // Do not retry a CONNECT that was refused because the memory for sessions is full. That will
    // not change soon, so leave retrying to the client.
    ({ code }) => (kind !== 'connect' || code !== 'THROTTLED') && clock.monotonicMs() < endMs,
    () => coordinators.call(clientId, kind, request),
    RETRY,
  );
}

export class MqttSessionStore {
  /** The QoS 2 messages that the next `save` hands to the session's coordinator, to be written to their topics. */
  readonly outbox: PendingWillOrQos2Message[] = [];
  /** The Relevo topics of the QoS 2 messages for which the client has sent PUBREL since the session was last saved. */
  readonly releasedTopics: string[] = [];
  /**
   * Whether `save` stores the MQTT session's subscriptions along with its read offsets. Set it
   * during a SUBSCRIBE or UNSUBSCRIBE, so that the stored offsets always match the stored
   * subscriptions.
   */
  isSavingSubscriptions = false;
  readonly #session: StorableMqttSession;
  readonly #deps: SessionStoreDeps;
  #last: Promise<void> = Promise.resolve();
  #isLastWaiting = false;
  #number = 0;

  constructor(session: StorableMqttSession, deps: SessionStoreDeps) {
    this.#session = session;
    this.#deps = deps;
  }

  /**
   * Stores the MQTT session's state at its coordinator. Once a save has failed, all later ones fail
   * too, or they could record a QoS 2 message as received although the failed save has lost it.
   */
  save(): Promise<void> {
    if (!this.#isLastWaiting) this.#last = this.#last.then(() => this.#write());
    this.#isLastWaiting = true;
    return this.#last;
  }

  async #write(): Promise<void> {
    await nextTurn(this.#deps.timers);
    this.#isLastWaiting = false;
    const { id, progress } = this.#session;
    const subscriptions = this.isSavingSubscriptions ? this.#session.subscriptions : undefined;
    const request = {
      ...id,
      number: ++this.#number,
      progress,
      subscriptions,
      outbox: this.outbox.splice(0),
      releasedTopics: [...new Set(this.releasedTopics.splice(0))],
    };
    if (!(await callMqttSessionCoordinator(this.#deps, 'save', request, id.clientId)))
      throw mqttSessionLostError();
  }
}

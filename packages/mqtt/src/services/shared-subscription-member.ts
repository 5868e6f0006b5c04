/**
 * An MQTT session's membership in a shared subscription. It keeps a stream open to the broker that
 * distributes the subscription's messages (`shared-subscriptions.ts`).
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { RpcStreamSender } from '@relevo/base/ports';
import { NODE_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { sleepOrYield } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import type { StoredMqttClient, StoredSubscription } from '@relevo/coordination/mqtt/session-calls';
import type { InterBrokerStreamOpener } from '@relevo/node/peers/inter-broker-calls';
import type {
  SharedSubscriptionOpenRequest,
  SharedSubscriptionBatch,
  DeliveryTags,
} from '@relevo/node/peers/calls/mqtt';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { MqttDeliveryTrackerOwner } from './deliveries.ts';
import type { SessionStoreDeps } from './session-store.ts';

export interface SharedSubscriptionMemberDeps extends SessionStoreDeps {
  readonly nodeId: BrokerId;
  readonly image: () => ClusterImage;
  readonly joinShare: InterBrokerStreamOpener<
    SharedSubscriptionOpenRequest,
    DeliveryTags,
    SharedSubscriptionBatch
  >;
}

/**
 * Returns the broker that distributes an MQTT shared subscription's messages, or this broker if no
 * live one does. `client` is the subscription's internal session.
 */
export function sharedSubscriptionBroker(
  { image, nodeId }: SharedSubscriptionMemberDeps,
  client: StoredMqttClient | undefined,
): BrokerId {
  const broker =
    client?.state === 'connected' ? image().brokers.get(brokerId(client.broker)) : undefined;
  return broker?.fenced === false ? broker.id : nodeId;
}

export class SharedSubscriptionMember {
  options: StoredSubscription;
  readonly #owner: MqttDeliveryTrackerOwner;
  readonly #deps: SharedSubscriptionMemberDeps;
  #stream: RpcStreamSender<DeliveryTags> | undefined;
  readonly #finished: number[] = [];
  #isJoined = false;
  #hasLeft = false;
  #trouble = 'its broker does not answer';

  constructor(
    options: StoredSubscription,
    owner: MqttDeliveryTrackerOwner,
    deps: SharedSubscriptionMemberDeps,
  ) {
    this.options = options;
    this.#owner = owner;
    this.#deps = deps;
    void this.#run();
  }

  untilJoined(): Promise<void> {
    return withFailoverRetries(this.#deps, async () => {
      if (!this.#isJoined)
        throw new ApiError(
          'COORDINATOR_NOT_AVAILABLE',
          `the shared subscription is not available: ${this.#trouble}`,
        );
    });
  }

  leave(): void {
    if (this.#hasLeft) return;
    this.#hasLeft = true;
    this.#report();
    this.#stream?.end();
    this.#stream = undefined;
  }

  async #run(): Promise<void> {
    const { coordinators, timers, random } = this.#deps;
    const { filter: clientId } = this.options;
    for (let attempt = 0; !this.#hasLeft; attempt++) {
      try {
        const share = await coordinators.call(clientId, 'read', { clientId });
        if (!this.#hasLeft) await this.#join(sharedSubscriptionBroker(this.#deps, share?.client));
      } catch (error) {
        this.#trouble = errorMessageOf(error);
      }
      if (this.#isJoined) attempt = 0;
      this.#isJoined = false;
      this.#stream = undefined;
      this.#finished.length = 0;
      await sleepOrYield(timers, backoffMs(NODE_STREAM_RETRY, attempt, random));
    }
  }

  /** Receives messages from the broker that runs the shared subscription, until the stream ends. */
  #join(broker: BrokerId): Promise<void> {
    const { caller, receiveMaximum, inbox } = this.#owner;
    const { joinShare, nodeId, timers } = this.#deps;
    const finish = (stream: RpcStreamSender<DeliveryTags>, tag: number): void => {
      if (this.#stream === stream && this.#finished.push(tag) === 1)
        timers.soon(() => this.#report());
    };
    return new Promise((resolve, reject) => {
      const head = { name: this.options.filter, caller, receiveMaximum, broker: nodeId };
      const stream = joinShare(broker, head, {
        onMessage: (messages) => {
          this.#isJoined = true;
          if (this.#hasLeft) return;
          for (const [tag, message] of messages)
            inbox.push({
              message,
              subscriptions: [this],
              from: { done: () => finish(stream, tag) },
            });
        },
        onEnd: (error) => (error === undefined ? resolve() : reject(error)),
      });
      this.#stream = stream;
    });
  }

  #report(): void {
    if (this.#finished.length > 0) this.#stream?.send(this.#finished.splice(0));
  }
}

/**
 * A session while its device is connected to this broker.
 *
 *     open ──(the connection ends)──> detached ──(earlier requests are done, the state is stored)──> closed
 *
 * Requests run one after the other, so a device can subscribe to a response topic and then publish,
 * without waiting for SUBACK.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { nextTurn, sleep } from '@relevo/base/sleep';
import type {
  MqttConnectionRef,
  MqttDeliveryProgress,
  MqttSessionState,
  StoredSubscription,
} from '@relevo/coordination/mqtt/session-calls';
import type { MqttMessage, Qos } from '@relevo/node/peers/calls/mqtt';
import type { Caller } from '@relevo/services/core/caller';
import { MqttInFlightDeliveryTracker } from './deliveries.ts';
import type { MqttDeliveryTarget } from './deliveries.ts';
import type {
  MqttConnectRequest,
  MqttClientSessionHandle,
  DisconnectOptions,
  MqttSubscribeRequest,
} from './device.ts';
import { SessionInbox } from './inbox.ts';
import { MqttSessionPublisher } from './publisher.ts';
import type { PublishRequest, SessionPublisherDeps, PubrelRequest } from './publisher.ts';
import {
  MqttSessionStore,
  callMqttSessionCoordinator,
  mqttSessionFrozenError,
  mqttSessionLostError,
} from './session-store.ts';
import type { ProcessStallDetector } from './process-stall-detector.ts';
import { SessionSubscriptions, isSharedSubscription } from './subscriptions.ts';
import type { SessionSubscriptionsDeps } from './subscriptions.ts';

const GROUP_MAX = 1_000;
/**
 * An MQTT client's requests are handled only if the coordinator has confirmed within this time that
 * its connection still owns the session. Otherwise they wait, because another broker may have taken
 * over the session while this one was frozen.
 */
export const MQTT_SESSION_OWNERSHIP_LEASE_MS = 3_000;
const UNCONFIRMED_MAX_MS = 15_000;
const POLL_MS = 50;
/**
 * How often an idle MQTT session is saved. Its read offsets advance even while it gets no messages,
 * and a crash should not set them far back.
 */
const IDLE_SAVE_MS = 60_000;

export type MqttSessionDeps = SessionPublisherDeps &
  SessionSubscriptionsDeps & { readonly stalls: ProcessStallDetector };

export interface MqttSessionOptions extends MqttConnectRequest, MqttSessionState {
  readonly id: MqttConnectionRef;
  readonly caller: Caller;
  readonly isResumed: boolean;
  readonly confirmedMs: number;
  readonly epoch: number;
  /**
   * Requests an early heartbeat, to have the coordinator confirm that this connection still owns
   * its MQTT session. The confirmation must be newer than `sinceMs`.
   */
  readonly onDoubt: (sinceMs: number) => void;
  readonly onClosed: () => void;
}

/** A SUBSCRIBE or an UNSUBSCRIBE, with one outcome for each item. */
interface Change<Item, Outcome> {
  readonly items: readonly Item[];
  readonly done: (outcomes: readonly Outcome[]) => void;
}

type Request =
  | PublishRequest
  | PubrelRequest
  | ({ readonly kind: 'subscribe' } & Change<MqttSubscribeRequest, Qos | ApiError>)
  | ({ readonly kind: 'unsubscribe' } & Change<{ readonly filter: string }, boolean>);

export class MqttSession implements MqttClientSessionHandle {
  readonly id: MqttConnectionRef;
  readonly caller: Caller;
  readonly isResumed: boolean;
  readonly receiveMaximum: number;
  readonly inbox: SessionInbox;
  readonly epoch: number;
  hasFailed = false;
  /**
   * The latest time at which this connection is known to have held the session. It is the send time
   * of the last request that the coordinator has confirmed.
   */
  confirmedMs: number;
  receiver: MqttDeliveryTarget | undefined;
  readonly #deps: MqttSessionDeps;
  readonly #isPersistent: boolean;
  readonly #onDoubt: MqttSessionOptions['onDoubt'];
  readonly #onClosed: () => void;
  readonly #store: MqttSessionStore;
  readonly #publisher: MqttSessionPublisher;
  readonly #subscriptions: SessionSubscriptions;
  readonly #deliveries: MqttInFlightDeliveryTracker;
  readonly #requests: Request[] = [];
  #working: Promise<void> | undefined;
  #closing: Promise<void> | undefined;
  #isSendDue = false;
  #hasRetained = false;
  /** Holds back deliveries while subscriptions change, so that SUBACK comes before the messages. */
  #isSubscribing = false;
  #saveMs = 0;

  constructor(options: MqttSessionOptions, deps: MqttSessionDeps) {
    const { caller, progress } = options;
    this.id = options.id;
    this.caller = caller;
    this.isResumed = options.isResumed;
    this.receiveMaximum = options.receiveMaximum;
    this.confirmedMs = options.confirmedMs;
    this.#deps = deps;
    this.#isPersistent = options.expirySeconds > 0;
    this.epoch = options.epoch;
    this.#onDoubt = options.onDoubt;
    this.#onClosed = options.onClosed;
    this.inbox = new SessionInbox(this, deps);
    this.#store = new MqttSessionStore(this, deps);
    this.#publisher = new MqttSessionPublisher(
      this,
      this.#isPersistent ? this.#store : undefined,
      progress?.received ?? [],
      deps,
    );
    this.#subscriptions = new SessionSubscriptions(this, deps);
    this.#deliveries = new MqttInFlightDeliveryTracker(this, progress, deps);
  }

  get clientId(): string {
    return this.id.clientId;
  }

  get isDetached(): boolean {
    return this.#closing !== undefined;
  }

  get progress(): MqttDeliveryProgress {
    return {
      ...this.inbox.progress,
      ...this.#deliveries.progress,
      received: [...this.#publisher.received],
    };
  }

  get subscriptions(): readonly StoredSubscription[] {
    return this.#subscriptions.stored;
  }

  get subscriptionCount(): number {
    return this.#subscriptions.count;
  }

  /** Restores the stored subscriptions. Call it first; if it fails, discard the session without saving it. */
  resume(state: MqttSessionState): Promise<void> {
    return this.#subscriptions.resume(state);
  }

  start(receiver: MqttDeliveryTarget): void {
    if (this.isDetached) return receiver.end('unavailable', 'the session has ended: connect again');
    this.receiver = receiver;
    this.wake();
  }

  publish(message: MqttMessage, packetId: number, done: PublishRequest['done']): void {
    this.#hasRetained ||= message.retain;
    this.#enqueue({ kind: 'publish', message, packetId, done, refusal: undefined });
  }

  release(packetId: number, done: PubrelRequest['done']): void {
    this.#enqueue({ kind: 'release', packetId, done });
  }

  subscribe(
    requests: readonly MqttSubscribeRequest[],
    done: (granted: readonly (Qos | ApiError)[]) => void,
  ): void {
    this.#enqueue({ kind: 'subscribe', items: requests, done });
  }

  unsubscribe(filters: readonly string[], done: (existed: readonly boolean[]) => void): void {
    this.#enqueue({ kind: 'unsubscribe', items: filters.map((filter) => ({ filter })), done });
  }

  acknowledge(...acknowledgement: Parameters<MqttClientSessionHandle['acknowledge']>): void {
    if (this.isDetached) return;
    this.#deliveries.acknowledge(...acknowledgement);
    this.wake();
  }

  drained(): void {
    this.wake();
  }

  wake(): void {
    if (this.#isSendDue) return;
    this.#isSendDue = true;
    this.#deps.timers.soon(() => {
      this.#isSendDue = false;
      this.#saveMs = 0;
      if (!this.#isSubscribing) this.#deliveries.send();
    });
  }

  store(then?: () => void): void {
    if (this.isDetached) return;
    if (this.#isPersistent) this.#store.save().then(then, (error: unknown) => this.fail(error));
    else then?.();
  }

  isConfirmedSince(ms: number): boolean {
    const sinceMs = Math.max(ms, this.#deps.stalls.lastEndMs());
    if (this.confirmedMs <= sinceMs) this.#onDoubt(sinceMs);
    return this.confirmedMs > sinceMs;
  }

  /**
   * Periodic upkeep; call it every second. Saves the MQTT session when due, and closes the
   * connection if the session's coordinator has been unreachable for too long.
   */
  review(nowMs: number, isBrokerIsolated: boolean): void {
    if (
      nowMs - this.confirmedMs >
      (isBrokerIsolated ? MQTT_SESSION_OWNERSHIP_LEASE_MS : UNCONFIRMED_MAX_MS)
    )
      this.fail(
        new ApiError(
          'COORDINATOR_NOT_AVAILABLE',
          'this broker cannot reach the coordinator of the session',
        ),
      );
    if (nowMs < this.#saveMs || this.inbox.subscriptions.size === 0) return;
    this.#saveMs = nowMs + IDLE_SAVE_MS;
    this.store();
  }

  /** Disconnects a persistent session if one of its topics is frozen, as during a cluster switchover. */
  disconnectIfTopicFrozen(): void {
    if (!this.#isPersistent || this.isDetached) return;
    const [hold] = this.inbox.topics.flatMap(
      (topic) => mqttSessionFrozenError(this.#deps.image(), topic) ?? [],
    );
    if (hold) this.fail(new ApiError(hold.code, hold.message));
  }

  close(farewell: DisconnectOptions): void {
    this.receiver = undefined;
    if (this.isDetached) return;
    this.#closing = this.#close(farewell);
    // If the connection broke while this process was frozen, drop the client's queued packets. The
    // device may have reconnected elsewhere, under another client id, and published newer retained
    // messages. Its queued PUBLISH packets would overwrite those with old values.
    if (farewell.sendsWill && this.#hasRetained && !this.isConfirmedSince(-Infinity))
      this.fail(mqttSessionLostError());
  }

  /** Ends the connection. Resolves when the session is closed. */
  async end(cause: 'takenOver' | 'unavailable', reason: string): Promise<void> {
    const { receiver } = this;
    this.close({ reason, sendsWill: true });
    receiver?.end(cause, reason);
    await this.#closing;
  }

  /**
   * Ends the connection and drops its waiting requests. The device repeats them when it reconnects.
   */
  fail(error: unknown): void {
    const reason = errorMessageOf(error);
    if (!this.isDetached)
      this.#deps.logger.warn('an MQTT client must connect again', {
        clientId: this.clientId,
        reason,
      });
    this.hasFailed = true;
    this.#requests.length = 0;
    void this.end('unavailable', reason);
  }

  /**
   * Applies a group of SUBSCRIBE or UNSUBSCRIBE packets as one change, because the cost of each
   * change grows with the number of the session's subscriptions.
   */
  async #changeSubscriptions<Item extends { readonly filter: string }, Outcome>(
    group: readonly Change<Item, Outcome>[],
    change: (items: readonly Item[]) => Promise<Outcome[]> | Outcome[],
  ): Promise<void> {
    const all = group.flatMap(({ items }) => items);
    const hasShared = all.some(({ filter }) => isSharedSubscription(filter));
    // A subscription's messages must not be sent before its SUBACK. A shared subscription can
    // receive messages while it is still being set up, so in that case pause deliveries right away.
    this.#isSubscribing = hasShared;
    this.#store.isSavingSubscriptions = true;
    const outcomes = await change(all);
    this.#isSubscribing = true;
    // Save shared subscriptions even if the session is not persistent, because a shared
    // subscription exists only while at least one stored session lists it.
    if (this.#isPersistent || hasShared) await this.#store.save();
    this.#store.isSavingSubscriptions = false;
    this.#isSubscribing = false;
    for (const { items, done } of group) done(outcomes.splice(0, items.length));
    this.wake();
    // Yield, so that queued messages are sent before the next change of subscriptions begins.
    await nextTurn(this.#deps.timers);
  }

  #enqueue(request: Request): void {
    if (this.isDetached) return;
    this.#requests.push(request);
    this.#working ??= this.#work();
  }

  async #work(): Promise<void> {
    const { clock, timers } = this.#deps;
    // Yield once, so that all packets from the same socket read are queued, and served as a group.
    await Promise.resolve();
    try {
      for (let first; (first = this.#requests[0]) !== undefined;) {
        if (!this.isConfirmedSince(clock.monotonicMs() - MQTT_SESSION_OWNERSHIP_LEASE_MS))
          await sleep(timers, POLL_MS);
        else await this.#serveGroup(first);
      }
    } catch (error) {
      this.fail(error);
    }
    this.#working = undefined;
  }

  #serveGroup(first: Request): Promise<void> {
    const [subscriptions, publisher] = [this.#subscriptions, this.#publisher];
    if (first.kind === 'subscribe') {
      const group = this.#takeGroup((next) => next.kind === 'subscribe');
      return this.#changeSubscriptions(group, (items) => subscriptions.add(items));
    }
    if (first.kind === 'unsubscribe') {
      const group = this.#takeGroup((next) => next.kind === 'unsubscribe');
      return this.#changeSubscriptions(group, (items) =>
        subscriptions.remove(items.map(({ filter }) => filter)),
      );
    }
    const usesOutbox = publisher.usesOutbox(first);
    return publisher.write(
      this.#takeGroup(
        (next): next is PublishRequest | PubrelRequest =>
          !('items' in next) && publisher.usesOutbox(next) === usesOutbox,
      ),
    );
  }

  #takeGroup<Member extends Request>(belongs: (request: Request) => request is Member): Member[] {
    const group: Member[] = [];
    let size = 0;
    for (const request of this.#requests) {
      const weight = 'items' in request ? request.items.length : 1;
      if (size >= GROUP_MAX || !belongs(request)) break;
      group.push(request);
      size += weight;
    }
    this.#requests.splice(0, group.length);
    return group;
  }

  /**
   * Finishes the earlier requests, stores the state, and tells the coordinator that the connection
   * has ended. If that call fails, the coordinator learns it from the next heartbeat.
   */
  async #close(farewell: DisconnectOptions): Promise<void> {
    this.#deliveries.close();
    await this.#working;
    this.#subscriptions.close();
    if (this.#isPersistent) await Promise.allSettled([this.#store.save()]);
    this.inbox.close();
    await Promise.allSettled([
      callMqttSessionCoordinator(this.#deps, 'leave', { ...this.id, ...farewell }, this.clientId),
    ]);
    this.#onClosed();
  }
}

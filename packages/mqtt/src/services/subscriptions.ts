/**
 * Checks, adds and removes the subscriptions of an MQTT session. `SessionInbox` serves the ordinary ones,
 * and a `SharedSubscriptionMember` serves each shared one.
 */
import { ApiError } from '@relevo/base/errors';
import type { ReportStateHeapBytes, StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { MqttSessionState, StoredSubscription } from '@relevo/coordination/mqtt/session-calls';
import { parseMqttSubscription } from '@relevo/domain/mqtt-names';
import type { Qos } from '@relevo/node/peers/calls/mqtt';
import type { AccessControl } from '@relevo/services/core/access';
import { isSysFilter } from './sys-topics.ts';
import type { MqttInFlightDeliveryTrackerDeps, MqttDeliveryTrackerOwner } from './deliveries.ts';
import type { MqttSubscribeRequest } from './device.ts';
import { SharedSubscriptionMember } from './shared-subscription-member.ts';
import type { SharedSubscriptionMemberDeps } from './shared-subscription-member.ts';

export const MQTT_SESSION_SUBSCRIPTIONS_MAX = 10_000;
const FILTERS_LENGTH_MAX = 1_000_000;
const SHARED_MAX = 100;
/** The estimated heap size of a subscription, and of each `/`-separated level of its topic filter. */
const [SUBSCRIPTION_BYTES, LEVEL_BYTES] = [500, 200];
/** The size limit of a SUBSCRIBE packet. It fits all topic filters that a session may have, in UTF-8. */
export const MQTT_SUBSCRIBE_PACKET_BYTES_MAX: number =
  3 * FILTERS_LENGTH_MAX + 4 * MQTT_SESSION_SUBSCRIPTIONS_MAX;

export interface SessionSubscriptionsDeps
  extends MqttInFlightDeliveryTrackerDeps, SharedSubscriptionMemberDeps {
  readonly stateBudgets: StateMemoryBudgets;
  readonly access: AccessControl;
}

export const isSharedSubscription = (filter: string): boolean => filter.startsWith('$share/');

export class SessionSubscriptions {
  readonly #owner: MqttDeliveryTrackerOwner;
  readonly #deps: SessionSubscriptionsDeps;
  readonly #reportSizes: ReportStateHeapBytes;
  #members: readonly SharedSubscriptionMember[] = [];

  constructor(owner: MqttDeliveryTrackerOwner, deps: SessionSubscriptionsDeps) {
    this.#owner = owner;
    this.#deps = deps;
    this.#reportSizes = deps.stateBudgets.reporter();
  }

  get count(): number {
    return this.#owner.inbox.subscriptions.size + this.#members.length;
  }

  get stored(): StoredSubscription[] {
    return [
      ...this.#owner.inbox.storedSubscriptions,
      ...this.#members.map(({ options }) => options),
    ];
  }

  async resume({ subscriptions: all, progress }: MqttSessionState): Promise<void> {
    const subscriptions = all.filter(({ filter }) => !isSharedSubscription(filter));
    const ends = await this.#deps.logs.ends(this.#topicsOf(subscriptions));
    this.#owner.inbox.resume({ subscriptions, progress }, ends);
    for (const options of all)
      if (isSharedSubscription(options.filter) && !this.#refusal(options)) this.#join(options);
    this.#reportMemoryUse(this.#filters());
  }

  async add(requests: readonly MqttSubscribeRequest[]): Promise<(Qos | ApiError)[]> {
    const outcomes = this.#admit(requests);
    const admitted = outcomes.flatMap((outcome) => (outcome instanceof ApiError ? [] : [outcome]));
    const shared = admitted.filter(({ filter }) => isSharedSubscription(filter));
    await Promise.all(shared.map((request) => this.#join({ ...request, from: {} }).untilJoined()));
    const own = admitted.filter(({ filter }) => !isSharedSubscription(filter));
    const status = own.some(isSysFilter) ? await this.#deps.status.current() : [];
    const [{ logs }, topics] = [this.#deps, this.#topicsOf(own)];
    const ends = await logs.ends(topics);
    this.#owner.inbox.subscribe(
      own,
      { ...(await logs.softDeletedEndOffsets(topics)), ...ends },
      status,
    );
    return outcomes.map((outcome) => (outcome instanceof ApiError ? outcome : outcome.qos));
  }

  /** Removes the subscriptions with these filters, and returns for each whether it existed. */
  remove(filters: readonly string[]): boolean[] {
    const { inbox } = this.#owner;
    const existed = filters.map((filter) => {
      const member = this.#memberOf(filter);
      if (member === undefined) return inbox.unsubscribe(filter);
      member.leave();
      this.#members = this.#members.filter((other) => other !== member);
      return true;
    });
    inbox.follow();
    this.#reportMemoryUse(this.#filters());
    return existed;
  }

  /**
   * Leaves all shared subscriptions when the client disconnects, so that its unacknowledged
   * messages go to other subscribers. The stored session keeps the subscriptions for the next
   * connection.
   */
  close(): void {
    for (const member of this.#members) member.leave();
    this.#reportSizes({});
  }

  #filters(): Set<string> {
    return new Set([
      ...this.#owner.inbox.subscriptions.keys(),
      ...this.#members.map(({ options }) => options.filter),
    ]);
  }

  #reportMemoryUse(filters: Iterable<string>): void {
    let bytes = 0;
    for (const filter of filters) bytes += bytesOf(filter);
    this.#reportSizes({ mqtt_subscriptions: bytes });
  }

  #admit(requests: readonly MqttSubscribeRequest[]): (MqttSubscribeRequest | ApiError)[] {
    const filters = this.#filters();
    const budgets = this.#deps.stateBudgets;
    let length = [...filters].reduce((sum, filter) => sum + filter.length, 0);
    let addedBytes = 0;
    let tooMany: ApiError | undefined;
    let shared = this.#members.length;
    const outcomes = requests.map((request): MqttSubscribeRequest | ApiError => {
      const { filter, qos } = request;
      const refusal = this.#refusal(request);
      if (refusal !== undefined) return refusal;
      if (!filters.has(filter)) {
        const isFull =
          filters.size === MQTT_SESSION_SUBSCRIPTIONS_MAX ||
          length + filter.length > FILTERS_LENGTH_MAX;
        if (isFull || (isSharedSubscription(filter) && ++shared > SHARED_MAX)) {
          const message = `a session can have ${MQTT_SESSION_SUBSCRIPTIONS_MAX} subscriptions (${SHARED_MAX} shared) with ${FILTERS_LENGTH_MAX} characters in all: use wildcards`;
          return (tooMany ??= new ApiError('POLICY_VIOLATION', message));
        }
        addedBytes += bytesOf(filter);
        const noRoom =
          budgets.whyNoRoom('mqtt_subscriptions', addedBytes) ??
          budgets.whyNoRoomToGrow('mqtt_sessions');
        if (noRoom !== undefined) return (tooMany ??= new ApiError('POLICY_VIOLATION', noRoom));
        filters.add(filter);
        length += filter.length;
      }
      // A shared subscription is granted at most QoS 1, because a half-finished QoS 2 exchange
      // cannot move to another member.
      return isSharedSubscription(filter) && qos === 2 ? { ...request, qos: 1 } : request;
    });
    this.#reportMemoryUse(filters);
    return outcomes;
  }

  #refusal(request: { readonly filter: string }): ApiError | undefined {
    const { access, rights, mapping } = this.#deps;
    const { caller } = this.#owner;
    const { group, filter = request.filter } = parseMqttSubscription(request.filter) ?? {};
    const ofGroup =
      group === undefined ? undefined : access.refusal(caller, 'takeJobs', 'group', group);
    return ofGroup ?? rights.subscribeRefusal(caller, filter, mapping.targetsOf(filter));
  }

  #join(options: StoredSubscription): SharedSubscriptionMember {
    const known = this.#memberOf(options.filter);
    const member = known ?? new SharedSubscriptionMember(options, this.#owner, this.#deps);
    member.options = options;
    if (known === undefined) this.#members = [...this.#members, member];
    return member;
  }

  #memberOf(filter: string): SharedSubscriptionMember | undefined {
    return this.#members.find(({ options }) => options.filter === filter);
  }

  #topicsOf(subscriptions: readonly { readonly filter: string }[]): Set<string> {
    return new Set(subscriptions.flatMap(({ filter }) => this.#deps.mapping.topicsOf(filter)));
  }
}

const bytesOf = (filter: string): number =>
  SUBSCRIPTION_BYTES + 2 * filter.length + LEVEL_BYTES * filter.split('/').length;

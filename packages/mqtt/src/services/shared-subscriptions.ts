/**
 * Runs MQTT shared subscriptions. Each is implemented as an internal persistent session with the
 * client id `$share/GROUP/filter`. The first subscriber's broker acts as that session's client: it
 * forwards each message to one subscriber, on any broker, and acknowledges the message once the
 * subscriber has.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, StreamEvents } from '@relevo/base/ports';
import { isSameMqttConnection } from '@relevo/coordination/mqtt/session-shard';
import { parseMqttSubscription } from '@relevo/domain/mqtt-names';
import type {
  StoredMqttMessage,
  SharedSubscriptionOpenRequest,
  SharedSubscriptionBatch,
  DeliveryTags,
} from '@relevo/node/peers/calls/mqtt';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { MqttConnectionRegistry } from './connections.ts';
import type { MqttDeliveryTarget } from './deliveries.ts';
import type { MqttSession, MqttSessionDeps } from './session.ts';
import { sharedSubscriptionBroker } from './shared-subscription-member.ts';

/** Limit for the unacknowledged messages of one shared subscription. */
const IN_FLIGHT_MAX = 10_000;
const MEMBER_BYTES = 1024 * 1024;

export interface SharedSubscriptionsDeps extends MqttSessionDeps {
  readonly connections: MqttConnectionRegistry;
  readonly expirySeconds: number;
  readonly memberInFlightMax: number;
}

interface Item {
  readonly tag: number;
  /** The message's packet id in the internal MQTT session that feeds the shared subscription; 0 for QoS 0. */
  readonly packetId: number;
  readonly message: StoredMqttMessage;
}

interface Member extends SharedSubscriptionOpenRequest {
  readonly stream: RpcStreamSender<SharedSubscriptionBatch>;
  /**
   * The messages that this member has been given and has not acknowledged, by the sequence number
   * (tag) that the shared subscription gave them.
   */
  readonly held: Map<number, Item>;
  readonly unsent: SharedSubscriptionBatch[number][];
  bytes: number;
}

export class SharedSubscriptions {
  readonly #deps: SharedSubscriptionsDeps;
  readonly #running = new Map<string, SharedSubscription>();

  constructor(deps: SharedSubscriptionsDeps) {
    this.#deps = deps;
  }

  serve(
    head: SharedSubscriptionOpenRequest,
    stream: RpcStreamSender<SharedSubscriptionBatch>,
  ): StreamEvents<DeliveryTags> {
    const { name } = head;
    const share =
      this.#running.get(name) ??
      new SharedSubscription(name, this.#deps, () => this.#running.delete(name));
    this.#running.set(name, share);
    return share.add({ ...head, stream, held: new Map(), unsent: [], bytes: 0 });
  }

  /**
   * Removes the members of shared subscriptions that are connected through fenced brokers. Waiting
   * for their streams to close is not enough: a frozen broker's streams stay open.
   */
  dropFenced(): void {
    const { brokers } = this.#deps.image();
    for (const share of this.#running.values())
      share.drop(({ broker }) => brokers.get(broker)?.fenced !== false, 'this broker is fenced');
  }
}

class SharedSubscription implements MqttDeliveryTarget {
  readonly #deps: SharedSubscriptionsDeps;
  readonly #onEnded: () => void;
  /** The members of the shared subscription, in round-robin order: the next in turn comes first. */
  readonly #members = new Set<Member>();
  /** The messages that wait until a member of the shared subscription has room, oldest first. */
  #waiting: Item[] = [];
  #lastTag = 0;
  #session: MqttSession | undefined;
  #state: 'opening' | 'serving' | 'ended' = 'opening';

  constructor(name: string, deps: SharedSubscriptionsDeps, onEnded: () => void) {
    this.#deps = deps;
    this.#onEnded = onEnded;
    this.#open(name).catch((error: unknown) => this.end('unavailable', errorMessageOf(error)));
  }

  get hasRoom(): boolean {
    return this.#state === 'serving' && this.#waiting.length === 0;
  }

  add(member: Member): StreamEvents<DeliveryTags> {
    this.#members.add(member);
    if (this.#state === 'serving') member.stream.send([]);
    this.#distribute();
    return {
      onMessage: (tags) => {
        for (const item of tags.flatMap((tag) => member.held.get(tag) ?? [])) {
          member.held.delete(item.tag);
          member.bytes -= item.message.size;
          this.#finish(item);
        }
        this.#distribute();
      },
      onEnd: () => this.#remove(member),
    };
  }

  drop(isDropped: (member: Member) => boolean, reason: string): void {
    for (const member of [...this.#members].filter(isDropped)) {
      member.stream.cancel(new RpcError('UNAVAILABLE', reason));
      this.#remove(member);
    }
  }

  deliver({ message, packetId }: Omit<Item, 'tag'>): boolean {
    this.#waiting.push({ message, packetId, tag: ++this.#lastTag });
    this.#distribute();
    return true;
  }

  /** Does nothing: a shared subscription has no QoS 2, and so no PUBREL. */
  release(): void {}

  end(_cause: string, reason: string): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#onEnded();
    this.#session?.close({ reason, sendsWill: false });
    this.drop(() => true, reason);
  }

  async #open(name: string): Promise<void> {
    const { coordinators, connections, expirySeconds, nodeId } = this.#deps;
    const before = await coordinators.call(name, 'read', { clientId: name });
    // Ask all coordinators whether any MQTT session still has this shared subscription. If none
    // has, discard the subscription's stored offsets, so that the new subscriber gets no old
    // messages.
    const subscribed = await Promise.all(coordinators.callEach('isSubscribed', { filter: name }));
    const session = await connections.open(INTERNAL_CALLER, {
      clientId: name,
      version: '5',
      cleanStart: !subscribed.includes(true),
      expirySeconds,
      receiveMaximum: IN_FLIGHT_MAX,
      // Take over the shared subscription's internal session only if nobody has connected to it
      // since it was read above. Otherwise `cleanStart` could discard offsets that are now in use.
      mayReplace: (previous) =>
        isSameMqttConnection(previous.connection, before?.client.connection) &&
        sharedSubscriptionBroker(this.#deps, previous) === nodeId,
    });
    this.#session = session;
    session.start(this);
    const { filter = name } = parseMqttSubscription(name) ?? {};
    session.subscribe(
      [{ filter, qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 2 }],
      () => {
        if (this.#state === 'ended') return;
        this.#state = 'serving';
        for (const { stream } of this.#members) stream.send([]);
        this.#distribute();
      },
    );
  }

  #remove(member: Member): void {
    if (!this.#members.delete(member)) return;
    const again = [...member.held.values()].filter(({ packetId }) => packetId !== 0);
    member.held.clear();
    this.#waiting = [...again, ...this.#waiting].toSorted((a, b) => a.tag - b.tag);
    this.#distribute();
  }

  #distribute(): void {
    if (this.#state !== 'serving') return;
    if (this.#members.size === 0) return this.end('unavailable', 'its last member left');
    while (this.#waiting[0] !== undefined && this.#assign(this.#waiting[0])) this.#waiting.shift();
    if (this.hasRoom) this.#session?.drained();
  }

  /**
   * Gives a message to the next member with room, or drops it if no member may receive it. Returns
   * false if the message must wait for room.
   */
  #assign(item: Item): boolean {
    const { rights, timers, memberInFlightMax } = this.#deps;
    const { tag, message } = item;
    let isWanted = false;
    for (const member of this.#members) {
      if (!rights.mayReceive(member.caller, message.name, message.topic)) continue;
      isWanted = true;
      if (
        member.held.size >= Math.min(member.receiveMaximum, memberInFlightMax) ||
        member.bytes >= MEMBER_BYTES
      )
        continue;
      member.held.set(tag, item);
      member.bytes += message.size;
      if (member.unsent.push([tag, message]) === 1)
        timers.soon(() => member.stream.send(member.unsent.splice(0)));
      this.#members.delete(member);
      this.#members.add(member);
      return true;
    }
    if (!isWanted) this.#finish(item);
    return !isWanted;
  }

  #finish({ packetId }: Item): void {
    if (packetId !== 0) this.#session?.acknowledge('puback', packetId, false);
  }
}

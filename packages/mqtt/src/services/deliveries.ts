/**
 * Sends a session's queued messages to its device, and tracks those that are not acknowledged.
 * "Stored" means that the delivery's state is saved at the session's coordinator:
 *
 *     QoS 1:  taken ──> stored ──> PUBLISH ──> PUBACK
 *     QoS 2:  taken ──> stored ──> PUBLISH ──> PUBREC ──> stored ──> PUBREL ──> PUBCOMP
 *
 * The first save lets a broker that takes over the session resend the message with the same packet
 * id. The second save stops such resends: after PUBREL the device forgets the packet id, and would
 * take a resent message for a new one. All other changes may be saved later.
 */
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  MqttDeliveryProgress,
  StoredMqttInFlight,
} from '@relevo/coordination/mqtt/session-calls';
import type { StoredMqttMessage, Qos } from '@relevo/node/peers/calls/mqtt';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { MqttDelivery, MqttClientConnectionHandle } from './device.ts';
import type { SessionInbox, SessionInboxDeps } from './inbox.ts';
import { findPartitionByTopicIdAndIndex } from './mqtt-backing-topic-store.ts';
import type { QueuedMqttMessage } from './message-queue.ts';
import { mqttMessageExpiresMs, recordToMqttMessage } from './messages.ts';
import { restoredLogCommonEndOffset } from './restored-topics.ts';
import type { MqttAuthorizer } from './rights.ts';

const PACKET_ID_MAX = 65_535;
/** About how many bytes of messages are taken from a session's inbox at a time. */
const TAKEN_BYTES = 128 * 1024;
const NO_IDENTIFIERS: readonly number[] = [];

export interface MqttDeliveryTarget extends Omit<MqttClientConnectionHandle, 'deliver'> {
  deliver(delivery: MqttDelivery & { readonly message: StoredMqttMessage }): boolean;
}

export interface MqttInFlightDeliveryTrackerDeps extends SessionInboxDeps {
  readonly clock: Clock;
  readonly image: () => ClusterImage;
  readonly rights: MqttAuthorizer;
}

export interface MqttDeliveryTrackerOwner {
  readonly caller: Caller;
  readonly receiveMaximum: number;
  readonly inbox: SessionInbox;
  /** The client connection to which messages are sent. Undefined before CONNACK, and after the connection ends. */
  readonly receiver: MqttDeliveryTarget | undefined;
  /**
   * Stores the session's progress, and then calls `then`. Callbacks run in the order of the calls.
   */
  store(then: () => void): void;
  wake(): void;
}

interface Flight extends StoredMqttInFlight {
  isReleased: boolean;
  /** The message to send. Undefined once it is sent, and after a reconnect until it is read from storage again. */
  message: StoredMqttMessage | undefined;
  isSent: boolean;
  readonly from: QueuedMqttMessage['from'] | 'earlierConnection';
}

export class MqttInFlightDeliveryTracker {
  readonly #owner: MqttDeliveryTrackerOwner;
  readonly #deps: MqttInFlightDeliveryTrackerDeps;
  /** The unfinished deliveries with QoS 1 or 2, by packet id, oldest first. */
  readonly #inFlight = new Map<number, Flight>();
  readonly #unsent: Flight[] = [];
  #sentCount = 0;
  #lastPacketId: number;
  #isStoring = false;
  #reading: AbortController | undefined;

  constructor(
    owner: MqttDeliveryTrackerOwner,
    progress: MqttDeliveryProgress | undefined,
    deps: MqttInFlightDeliveryTrackerDeps,
  ) {
    this.#owner = owner;
    this.#deps = deps;
    this.#lastPacketId = progress?.lastPacketId ?? 0;
    for (const stored of progress?.flights ?? [])
      this.#add({ ...stored, message: undefined, isSent: false, from: 'earlierConnection' });
  }

  /**
   * The unfinished deliveries to store with the session. Those of a shared subscription are left
   * out, because it tracks its messages itself.
   */
  get progress(): Pick<MqttDeliveryProgress, 'flights' | 'lastPacketId'> {
    const own = [...this.#inFlight.values()].filter(({ from }) => typeof from === 'string');
    const flights = own.map(
      ({ message: _message, isSent: _isSent, from: _from, ...stored }) => stored,
    );
    return { flights, lastPacketId: this.#lastPacketId };
  }

  /**
   * Sends waiting messages to the device, as far as back-pressure and its Receive Maximum allow.
   */
  send(): void {
    const owner = this.#owner;
    while (owner.receiver?.hasRoom === true && !this.#isStoring && this.#reading === undefined) {
      const [next] = this.#unsent;
      if (next === undefined) {
        if (!this.#startQueuedDeliveries()) break;
      } else if (this.#sentCount >= owner.receiveMaximum && next.qos > 0) break;
      else if (next.message === undefined && !next.isReleased) void this.#readAgain(next);
      else this.#sendNext(next, owner.receiver);
    }
    owner.inbox.refill();
  }

  acknowledge(kind: 'puback' | 'pubrec' | 'pubcomp', packetId: number, isRefusal: boolean): void {
    const flight = this.#inFlight.get(packetId);
    if (flight?.isSent === false) return;
    if (kind === 'pubrec' && !isRefusal) {
      if (flight?.qos === 2) this.#release(flight);
      else this.#owner.receiver?.release(packetId);
    } else if (
      flight &&
      kind === (flight.qos === 1 ? 'puback' : flight.isReleased ? 'pubcomp' : 'pubrec')
    ) {
      this.#finish(flight);
    }
  }

  close(): void {
    this.#reading?.abort();
  }

  /**
   * Starts deliveries for the session's queued messages, and persists their packet ids where
   * needed. Returns false if no message is queued, or the client's Receive Maximum is reached.
   */
  #startQueuedDeliveries(): boolean {
    const { inbox, receiveMaximum } = this.#owner;
    let bytes = 0;
    while (bytes < TAKEN_BYTES && this.#inFlight.size < receiveMaximum) {
      const item = inbox.take();
      if (item === undefined) break;
      this.#add(this.#newInFlight(item));
      bytes += item.message.size;
    }
    // Persist the packet ids before sending, so that messages are resent with the same ids after a
    // reconnect. Messages of shared subscriptions need none of that: they are resent with new ids.
    const mustStore =
      this.#owner.caller !== INTERNAL_CALLER &&
      this.#unsent.some(({ qos, from }) => qos > 0 && typeof from === 'string');
    if (mustStore) {
      this.#isStoring = true;
      this.#owner.store(() => {
        this.#isStoring = false;
        this.#owner.wake();
      });
    }
    return bytes > 0;
  }

  /**
   * Makes the delivery for a queued message. Overlapping subscriptions get one delivery, with the
   * highest QoS.
   */
  #newInFlight({ message, subscriptions, from }: QueuedMqttMessage): Flight {
    let granted: Qos = 0;
    let retain = from === 'retained';
    let identifiers = NO_IDENTIFIERS;
    for (const { options } of subscriptions) {
      if (options.qos > granted) granted = options.qos;
      retain ||= options.retainAsPublished && message.retain;
      if (options.identifier !== undefined) identifiers = [...identifiers, options.identifier];
    }
    const qos = granted < message.qos ? granted : message.qos;
    const { partition, offset } = message;
    const packetId = qos === 0 ? 0 : this.#newPacketId();
    const retainedName = from === 'retained' ? message.name : undefined;
    return {
      packetId,
      qos,
      retain,
      identifiers,
      partition,
      offset,
      retainedName,
      isReleased: false,
      message,
      isSent: false,
      from,
    };
  }

  #newPacketId(): number {
    do this.#lastPacketId = (this.#lastPacketId % PACKET_ID_MAX) + 1;
    while (this.#inFlight.has(this.#lastPacketId));
    return this.#lastPacketId;
  }

  #add(flight: Flight): void {
    if (flight.qos > 0) this.#inFlight.set(flight.packetId, flight);
    this.#unsent.push(flight);
  }

  #sendNext(flight: Flight, receiver: MqttDeliveryTarget | undefined): void {
    const { message, qos, from } = flight;
    this.#unsent.shift();
    this.#sentCount++;
    flight.isSent = true;
    flight.message = undefined;
    const delivery = message && this.#deliveryOf(flight, message);
    if (delivery !== undefined && receiver?.deliver(delivery) === true && qos > 0) return;
    // A QoS 2 message from an earlier connection needs a PUBREL even if it was not resent. The
    // device may still hold the packet id, and would mistake the next message with that id for a
    // duplicate.
    if (qos === 2 && from === 'earlierConnection') this.#release(flight);
    else this.#finish(flight);
  }

  /**
   * Makes the PUBLISH for a message. Returns undefined if the message has expired, or the client
   * may not receive it.
   */
  #deliveryOf(
    flight: Flight,
    message: StoredMqttMessage,
  ): Parameters<MqttDeliveryTarget['deliver']>[0] | undefined {
    const { rights, clock } = this.#deps;
    if (!rights.mayReceive(this.#owner.caller, message.name, message.topic)) return undefined;
    const { packetId, qos, retain, identifiers } = flight;
    const isDuplicate = flight.from === 'earlierConnection';
    const expiresMs = mqttMessageExpiresMs(message);
    let { expirySeconds } = message;
    if (expiresMs !== undefined) {
      const left = Math.ceil((expiresMs - clock.wallMs()) / 1000);
      // Drop an expired message. One with an expiry interval of 0 is still sent in its first
      // second.
      if (left < (expirySeconds === 0 ? 0 : 1) && !isDuplicate) return undefined;
      expirySeconds = Math.max(0, Math.min(left, expirySeconds ?? 0));
    }
    return { message, packetId, qos, retain, identifiers, isDuplicate, expirySeconds };
  }

  #release(flight: Flight): void {
    flight.isReleased = true;
    this.#owner.store(() => this.#owner.receiver?.release(flight.packetId));
  }

  #finish({ packetId, from }: Flight): void {
    this.#inFlight.delete(packetId);
    this.#sentCount--;
    if (typeof from === 'object') from.done();
  }

  async #readAgain(flight: Flight): Promise<void> {
    const { signal } = (this.#reading = new AbortController());
    if (flight.retainedName === undefined) await this.#readLog(flight, signal);
    else {
      const query = {
        filter: flight.retainedName,
        before: { [flight.partition]: flight.offset + 1 },
        after: '',
      };
      let page;
      do [page] = await this.#deps.retainedMessages.find(query);
      while (page.after === '' && !signal.aborted);
      // The page is empty if a newer retained message has replaced the one to resend. The client
      // gets the newer one through its subscription.
      flight.message = page.messages[0];
    }
    if (signal.aborted) return;
    this.#reading = undefined;
    if (flight.message === undefined) this.#sendNext(flight, undefined);
    this.#owner.wake();
  }

  async #readLog(first: Flight, signal: AbortSignal): Promise<void> {
    const { logs, mapping, image } = this.#deps;
    const own = findPartitionByTopicIdAndIndex(image(), first.partition);
    // If the message's topic was deleted and restored from a backup, look for it in the restored
    // topic.
    const isIn = (key: string, { partition, offset }: Flight): boolean =>
      partition === key ||
      (!own && offset < (restoredLogCommonEndOffset(image(), partition, key) ?? 0));
    const partition =
      own ??
      this.#owner.inbox.topics
        .flatMap((name) => logs.partitions(name))
        .find(({ key }) => isIn(key, first));
    if (partition === undefined) return;
    const { topic, key } = partition;
    const chunk = await logs.read(partition, first.offset, signal);
    if (chunk?.isGap) this.#owner.inbox.missed(partition, 1);
    const records = new Map(chunk?.records.map((record) => [record.offset, record]));
    for (const flight of this.#unsent) {
      const record =
        isIn(key, flight) && !flight.isReleased ? records.get(flight.offset) : undefined;
      const name = record && mapping.nameOf(topic, record);
      if (record && name)
        flight.message = recordToMqttMessage(record, name, { ...record, topic, partition: key });
    }
  }
}

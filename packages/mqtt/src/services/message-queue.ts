/**
 * The messages that were read from the log for one MQTT session, and are not sent yet. Messages
 * that do not fit into this queue stay in the log, to be read later.
 */
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import type { MqttSubscription } from './subscription.ts';

const QUEUE_BYTES = 2 * 1024 * 1024;
/**
 * The limit for one session's queue while all queues of the broker together have more than
 * `BROKER_BYTES`.
 */
const TIGHT_QUEUE_BYTES = 16 * 1024;
const BROKER_BYTES = 128 * 1024 * 1024;
const ITEM_BYTES = 128;

export interface QueuedMqttMessage {
  readonly message: StoredMqttMessage;
  readonly subscriptions: Pick<MqttSubscription, 'options'>[];
  /**
   * Where the message is from: the log, the retained messages, or a shared subscription. For a
   * shared subscription, the value is an object, whose `done` must be called when the delivery is
   * finished.
   */
  readonly from: 'log' | 'retained' | { readonly done: () => void };
  /**
   * Only for a retained message: the subscription's progress through its retained messages, which
   * are sorted by MQTT topic name. `after` is the name of the last one that has left this queue.
   */
  readonly query?: { after: string };
}

/**
 * The memory of all MQTT message queues of a broker. A message counts once, however many queues
 * hold it.
 */
export class MqttQueueMemory {
  bytes = 0;
  readonly #holders = new Map<StoredMqttMessage, { count: number }>();

  change(message: StoredMqttMessage, by: 1 | -1): void {
    this.bytes += by * ITEM_BYTES;
    const holders = this.#holders.get(message);
    if (holders === undefined) this.#holders.set(message, { count: 1 });
    else if ((holders.count += by) === 0) this.#holders.delete(message);
    else return;
    this.bytes += by * message.size;
  }
}

export class MqttMessageQueue {
  readonly #items: QueuedMqttMessage[] = [];
  readonly #memory: MqttQueueMemory;
  #bytes = 0;

  constructor(memory: MqttQueueMemory) {
    this.#memory = memory;
  }

  get items(): readonly QueuedMqttMessage[] {
    return this.#items;
  }

  /** How full the queue is, as a fraction of its limit. At 1 or more it is full. */
  get load(): number {
    return this.#bytes / (this.#memory.bytes > BROKER_BYTES ? TIGHT_QUEUE_BYTES : QUEUE_BYTES);
  }

  push(item: QueuedMqttMessage): void {
    this.#items.push(item);
    this.#bytes += item.message.size;
    this.#memory.change(item.message, 1);
  }

  shift(): QueuedMqttMessage | undefined {
    const item = this.#items.shift();
    if (item === undefined) return undefined;
    this.#bytes -= item.message.size;
    this.#memory.change(item.message, -1);
    return item;
  }

  clear(): void {
    while (this.#items.length > 0) this.shift();
  }
}

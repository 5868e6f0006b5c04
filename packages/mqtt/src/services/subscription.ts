/** The interfaces through which partition readers pass messages to MQTT sessions. */
import type { StoredSubscription } from '@relevo/coordination/mqtt/session-calls';
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import type { MqttLogPartition } from './mqtt-backing-topic-store.ts';

export interface MqttSubscription {
  readonly filter: string;
  readonly subscriber: MqttPartitionFeedListener;
  readonly topics: readonly string[];
  /**
   * The subscription's options. Another SUBSCRIBE replaces them without interrupting the messages.
   */
  options: StoredSubscription;
}

/** An MQTT session, as seen by the partition reader (`MqttPartitionFeed`). These methods must not call back into that reader. */
export interface MqttPartitionFeedListener {
  readonly subscriptions: ReadonlyMap<string, MqttSubscription>;
  /**
   * Offers a message, once for each matching subscription. If it returns false, offer the message
   * again when `wants` is true.
   */
  offer(message: StoredMqttMessage, subscription: MqttSubscription): boolean;
  wants(partition: string, offset: number): boolean;
  /** Reports that `count` records were deleted before the subscriber had read them. */
  missed(partition: MqttLogPartition, count: number): void;
  /** Reports that the partition was truncated at the offset `end`, so later offsets will be reused. */
  truncated(partition: string, end: number): void;
}

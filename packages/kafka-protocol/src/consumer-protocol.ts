/**
 * Encodes and decodes the subscriptions and assignments of consumers in classic groups. Both start
 * with an int16 version. New versions only append fields, so an unknown version is decoded as the
 * newest known one.
 */
import { KAFKA_MESSAGE_ITEMS_MAX } from './client-limits.ts';
import { ConsumerProtocolAssignmentCodec } from './gen/consumer-protocol-assignment.ts';
import type { ConsumerProtocolAssignment } from './gen/consumer-protocol-assignment.ts';
import { ConsumerProtocolSubscriptionCodec } from './gen/consumer-protocol-subscription.ts';
import type { ConsumerProtocolSubscription } from './gen/consumer-protocol-subscription.ts';
import { MalformedMessage } from './versioned.ts';
import type { MessageCodec } from './wire.ts';

const PREFIX_BYTES = 2;

/** Throws a MalformedMessage if the bytes are not a subscription. */
export const decodeSubscription = (bytes: Uint8Array): ConsumerProtocolSubscription =>
  decode(ConsumerProtocolSubscriptionCodec, bytes);

/**
 * Decodes only the topics of a consumer's subscription. It always reads version 0, because some
 * clients declare a later version but omit that version's extra fields.
 */
export const decodeSubscribedTopics = (bytes: Uint8Array): readonly string[] => {
  subscriptionVersion(bytes);
  return ConsumerProtocolSubscriptionCodec.decodeFrom(bytes, PREFIX_BYTES, 0).topics;
};

/** Decodes a consumer's assignment, or throws a MalformedMessage. Empty input is an empty assignment. */
export const decodeAssignment = (bytes: Uint8Array): ConsumerProtocolAssignment =>
  bytes.length === 0
    ? { assignedPartitions: [], userData: null }
    : decode(ConsumerProtocolAssignmentCodec, bytes);

/** The version should be that of the member's subscription. */
export const encodeAssignment = (
  assignment: ConsumerProtocolAssignment,
  version: number,
): Uint8Array => ConsumerProtocolAssignmentCodec.encodeAfter(version, assignment, version);

/** Reads the version of a subscription, capped at the newest version that the codec knows. */
export function subscriptionVersion(bytes: Uint8Array): number {
  const [high, low] = bytes;
  if (high === undefined || low === undefined || high > 0x7f) {
    throw new MalformedMessage('a subscription or assignment of a consumer has no version');
  }
  return Math.min((high << 8) | low, ConsumerProtocolSubscriptionCodec.versions[1]);
}

const decode = <Message>(codec: MessageCodec<Message>, bytes: Uint8Array): Message =>
  codec.decodeFrom(bytes, PREFIX_BYTES, subscriptionVersion(bytes), KAFKA_MESSAGE_ITEMS_MAX);

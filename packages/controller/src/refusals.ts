/** Validation helpers that several controller commands share. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import { closestSpelling } from '@relevo/base/closest-spelling';
import type { ClusterImage, LiveTopic } from './image.ts';

/** Throws unless the broker is currently registered with the given broker epoch. */
export function checkBrokerRegistration(
  image: ClusterImage,
  { brokerId, brokerEpoch }: { readonly brokerId: BrokerId; readonly brokerEpoch: BrokerEpoch },
): void {
  const broker = image.brokers.get(brokerId);
  if (broker === undefined) {
    throw new ApiError('BROKER_ID_NOT_REGISTERED', `broker ${brokerId} is not registered`);
  }
  if (broker.epoch !== brokerEpoch) {
    throw new ApiError(
      'STALE_BROKER_EPOCH',
      `broker ${brokerId} sent epoch ${brokerEpoch} but is registered with epoch ${broker.epoch}`,
    );
  }
}

/** The topic with this name. The error for an unknown name suggests a similar one. */
export function topicNamed(image: ClusterImage, name: string): LiveTopic {
  const topic = image.topicsByName.get(name);
  if (topic !== undefined) return topic;
  const guess = closestSpelling(name, image.topicsByName.keys());
  const hint =
    guess === undefined
      ? 'list the existing topics with "relevo topic list"'
      : `did you mean "${guess}"?`;
  throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', `topic "${name}" does not exist: ${hint}`);
}

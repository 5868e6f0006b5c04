/** A worker on Kafka's share protocol, which no client for Node.js speaks. It accepts each job with its next fetch. */
import { randomUUID } from 'node:crypto';
import * as apis from '@relevo/kafka-protocol/gen/apis';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import { shareFetchRequest } from '@relevo/kafka-protocol/gen/share-fetch-request';
import { shareGroupHeartbeatRequest } from '@relevo/kafka-protocol/gen/share-group-heartbeat-request';
import { KafkaConnection } from '../../../lib/kafka-connection.ts';
import { untilCounted } from '../orders.mjs';

const GROUP_RESOURCE = 32;
const ACCEPT = 1;
const LEAVING = -1;
const FROM_START = { name: 'share.auto.offset.reset', configOperation: 0, value: 'earliest' };

async function ask({ host, port }, api, request) {
  const broker = await KafkaConnection.open(`${host}:${port}`);
  return broker.call(api, request).finally(() => broker.close());
}

export async function acceptJobs(bootstrap, { topic, group, count }) {
  const any = new URL(`kafka://${bootstrap}`);
  const first = { host: any.hostname, port: any.port };
  await ask(first, apis.IncrementalAlterConfigsApi, {
    resources: [{ resourceType: GROUP_RESOURCE, resourceName: group, configs: [FROM_START] }],
    validateOnly: false,
  });
  const member = { groupId: group, memberId: randomUUID() };
  const leave = await join(first, member, topic);
  const wanted = metadataRequest({ topics: [metadataRequestTopic({ name: topic })] });
  const { brokers, topics } = await ask(first, apis.MetadataApi, wanted);
  const sessions = await Promise.all(brokers.map((broker) => session(broker, member, topics[0])));
  let seen = 0;
  const fetchAll = ({ fetch }) =>
    untilCounted(1, async () => {
      const jobs = await fetch();
      seen += jobs;
      return seen >= count ? 1 : 0;
    });
  await Promise.all(sessions.map(fetchAll));
  await Promise.all(sessions.map(({ close }) => close()));
  await leave();
  return seen;
}

/** Resolves once the member has its partitions, with a function that leaves. */
async function join(broker, member, topic) {
  const wanted = findCoordinatorRequest({ coordinatorKeys: [member.groupId] });
  let [coordinator, memberEpoch] = [undefined, 0];
  const heartbeat = (more) =>
    ask(
      coordinator,
      apis.ShareGroupHeartbeatApi,
      shareGroupHeartbeatRequest({ ...member, ...more }),
    );
  await untilCounted(1, async () => {
    [coordinator] = (await ask(broker, apis.FindCoordinatorApi, wanted)).coordinators;
    if (coordinator.errorCode !== 0) return 0;
    const answer = await heartbeat({ memberEpoch, subscribedTopicNames: [topic] });
    ({ memberEpoch } = answer);
    return answer.assignment?.topicPartitions.length ?? 0;
  });
  return () => heartbeat({ memberEpoch: LEAVING });
}

async function session({ nodeId, host, port }, member, { topicId, partitions }) {
  const broker = await KafkaConnection.open(`${host}:${port}`);
  const led = partitions.filter(({ leaderId }) => leaderId === nodeId);
  let [epoch, held] = [
    0,
    led.map(({ partitionIndex }) => ({ partitionIndex, acquiredRecords: [] })),
  ];
  async function exchange(shareSessionEpoch) {
    const accepted = held.map(({ partitionIndex, acquiredRecords }) => ({
      partitionIndex,
      acknowledgementBatches: acquiredRecords.map((range) => ({
        ...range,
        acknowledgeTypes: [ACCEPT],
      })),
    }));
    const limits = { maxRecords: 100, maxWaitMs: 200, minBytes: 1 };
    const topics = [{ topicId, partitions: accepted }];
    const request = shareFetchRequest({ ...member, ...limits, shareSessionEpoch, topics });
    const { errorCode, errorMessage, responses } = await broker.call(apis.ShareFetchApi, request);
    if (errorCode !== 0) throw new Error(`ShareFetch failed with ${errorCode}: ${errorMessage}`);
    held = responses[0]?.partitions ?? [];
    return held
      .flatMap(({ acquiredRecords }) => acquiredRecords)
      .reduce((sum, { firstOffset, lastOffset }) => sum + lastOffset - firstOffset + 1, 0);
  }
  return {
    fetch: () => exchange(epoch++),
    close: () => exchange(LEAVING).finally(() => broker.close()),
  };
}

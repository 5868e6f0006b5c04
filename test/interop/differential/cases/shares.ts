/** Share groups. */
import { valuesOf } from '../messages.ts';
import type { Message } from '../messages.ts';
import type { Scene } from '../scene.ts';
import { asked } from '../variations.ts';
import type { Base } from '../variations.ts';

const startAt = ({ group, topic }: Scene, startOffset: number): Message => ({
  groupId: group,
  topics: [
    {
      topicName: topic,
      partitions: [0, 1].map((partitionIndex) => ({
        partitionIndex,
        startOffset: partitionIndex === 0 ? startOffset : 0,
      })),
    },
  ],
});

export const created = (scene: Scene): Promise<Message> =>
  scene.must('AlterShareGroupOffsets', startAt(scene, 0));

const join = ({ group, topic }: Scene): Message => ({
  groupId: group,
  memberId: MEMBER,
  memberEpoch: 0,
  subscribedTopicNames: [topic],
});
const MEMBER = 'c2hhcmUtY29uc3VtZXItMQ';

export async function joined(scene: Scene): Promise<void> {
  await created(scene);
  const until = (answer: Message): boolean => valuesOf(answer, 'partitions').length > 0;
  const answer = await scene.must('ShareGroupHeartbeat', join(scene), { until });
  scene.memberId = MEMBER;
  scene.epoch = Number(answer['memberEpoch']);
}

const session = (
  { group, topicId }: Scene,
  shareSessionEpoch: number,
  acknowledgementBatches: readonly Message[],
): Message => ({
  groupId: group,
  memberId: MEMBER,
  shareSessionEpoch,
  maxWaitMs: 500,
  minBytes: 1,
  maxBytes: 2 ** 20,
  maxRecords: 10,
  batchSize: 10,
  topics: [{ topicId, partitions: [{ acknowledgementBatches }] }],
});

async function holding(scene: Scene): Promise<void> {
  await joined(scene);
  const until = (answer: Message): boolean => valuesOf(answer, 'firstOffset').length > 0;
  await scene.must('ShareFetch', { ...session(scene, 0, []), maxWaitMs: 20_000 }, { until });
}

/** Clients read it only with errors that say that the leader has moved. Kafka sends zeros otherwise. */
const LEADER = ['currentLeader'];
const ACCEPTED = [{ firstOffset: 0, lastOffset: 2, acknowledgeTypes: [1] }];

const offsetsOf = ({ group, topic }: Scene): Message => ({
  groups: [{ groupId: group, topics: [{ topicName: topic, partitions: [0] }] }],
});
const startOffset = (scene: Scene): Promise<string> =>
  asked(scene, 'DescribeShareGroupOffsets', offsetsOf(scene), {
    without: ['groupId', 'topicName', 'topicId', 'leaderEpoch', 'lag'],
  });

export const SHARES: readonly Base[] = [
  {
    api: 'ShareGroupHeartbeat',
    title: 'join',
    prepare: created,
    request: join,
    // librdkafka sends what looks like a pattern as a name.
    also: { subscribedTopicNames: ['^jobs$'] },
    without: ['heartbeatIntervalMs'],
  },
  {
    api: 'ShareGroupHeartbeat',
    title: 'member',
    prepare: joined,
    request: ({ group, epoch }) => ({ groupId: group, memberId: MEMBER, memberEpoch: epoch }),
    without: ['heartbeatIntervalMs'],
  },
  { api: 'ShareGroupDescribe', prepare: joined, request: ({ group }) => ({ groupIds: [group] }) },
  {
    api: 'ShareFetch',
    title: 'first',
    versions: [1, 2],
    prepare: joined,
    request: (scene) => ({ ...session(scene, 0, []), maxWaitMs: 2000 }),
    also: { maxRecords: [1] },
    without: LEADER,
    // Kafka loads the state of the partition during the first fetch.
    except: /maxWaitMs|partitionIndex=\+1/,
  },
  {
    api: 'ShareFetch',
    title: 'acknowledging',
    versions: [2],
    prepare: holding,
    request: (scene) => ({ ...session(scene, 1, ACCEPTED), maxWaitMs: 0 }),
    without: LEADER,
    except: /maxWaitMs=max|Bytes|maxRecords|batchSize/,
  },
  {
    api: 'ShareAcknowledge',
    prepare: holding,
    request: (scene) => session(scene, 1, ACCEPTED),
    also: { acknowledgeTypes: [3, 4, 5], lastOffset: [1] },
    without: LEADER,
  },
  {
    api: 'DescribeShareGroupOffsets',
    prepare: created,
    request: offsetsOf,
    except: /partitions=\[max/,
  },
  {
    api: 'AlterShareGroupOffsets',
    prepare: created,
    request: (scene) => startAt(scene, 1),
    effect: startOffset,
  },
  {
    api: 'DeleteShareGroupOffsets',
    prepare: created,
    request: (scene) => startAt(scene, 0),
    effect: startOffset,
  },
];

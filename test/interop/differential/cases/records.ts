/** Writing, reading and deleting records. */
import { SOME_TIME, batch } from '../batch.ts';
import type { Message } from '../messages.ts';
import type { Scene } from '../scene.ts';
import { asked } from '../variations.ts';
import type { Base } from '../variations.ts';

export const fetchOf = ({ topic, topicId }: Scene, more: Message = {}): Message => ({
  maxWaitMs: 0,
  minBytes: 1,
  maxBytes: 2 ** 26,
  topics: [{ topic, topicId, partitions: [{ partitionMaxBytes: 2 ** 26 }] }],
  ...more,
});

export const stored = (scene: Scene): Promise<string> =>
  asked(scene, 'Fetch', fetchOf(scene), {
    without: [
      'sessionId',
      'topicId',
      'partitionIndex',
      'divergingEpoch',
      'currentLeader',
      'nodeEndpoints',
      'preferredReadReplica',
      'abortedTransactions',
      'logStartOffset',
    ],
  });

export const offsetAt = ({ topic }: Scene, timestamp: number): Message => ({
  replicaId: -1,
  timeoutMs: 30_000,
  topics: [{ name: topic, partitions: [{ timestamp }] }],
});

export async function newProducer(
  scene: Scene,
  transactionalId: string | null = null,
): Promise<void> {
  const answer = await scene.must('InitProducerId', {
    transactionalId,
    transactionTimeoutMs: 60_000,
  });
  scene.producerId = Number(answer['producerId']);
  scene.producerEpoch = Number(answer['producerEpoch']);
}

export const batchOf = ({ producerId, producerEpoch }: Scene, attributes = 0): Uint8Array =>
  batch({ producerId, producerEpoch, baseSequence: 0, attributes });

export const RECORDS: readonly Base[] = [
  {
    api: 'Produce',
    versions: [3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 12],
    prepare: (scene) => scene.ownTopic(),
    request: (scene) => scene.produce(batch()),
    effect: stored,
    also: { acks: [1, 2], name: ['__consumer_offsets'] },
    // Kafka never answers a request with null in place of records.
    except: /timeoutMs=(0|-\d|min)|records=null/,
  },
  {
    api: 'Produce',
    title: 'by id',
    versions: [13],
    prepare: (scene) => scene.ownTopic(),
    request: (scene) => scene.produce(batch()),
    except: /^(?!topicData)|records=null/,
  },
  {
    api: 'Produce',
    title: 'idempotent',
    versions: [12],
    async prepare(scene) {
      await scene.ownTopic();
      await newProducer(scene);
    },
    request: (scene) => scene.produce(batchOf(scene)),
    effect: stored,
    also: { acks: [1] },
    except: /^(?!acks=[01]|transactionalId)/,
  },
  {
    api: 'Fetch',
    request: (scene) => fetchOf(scene),
    also: {
      fetchOffset: [3, 4],
      partition: [2],
      maxBytes: [1],
      partitionMaxBytes: [1],
      isolationLevel: [2],
    },
  },
  {
    api: 'Fetch',
    title: 'in a session',
    versions: [12, 18],
    async prepare(scene) {
      const answer = await scene.must('Fetch', fetchOf(scene, { sessionEpoch: 0 }), {
        version: scene.version,
      });
      scene.sessionId = Number(answer['sessionId']);
    },
    request: (scene) =>
      fetchOf(scene, {
        sessionId: scene.sessionId,
        sessionEpoch: 1,
        forgottenTopicsData: [{ topic: scene.topic, topicId: scene.topicId, partitions: [1] }],
      }),
    except: /^(replicaId|rackId|sessionId=\+1)/,
  },
  {
    api: 'ListOffsets',
    request: (scene) => offsetAt(scene, SOME_TIME + 5),
    also: {
      timestamp: [-3, -4, -5, -6, -7, SOME_TIME + 20, SOME_TIME + 21],
      partitionIndex: [2],
      isolationLevel: [2],
    },
  },
  {
    api: 'OffsetForLeaderEpoch',
    request: ({ topic }) => ({ replicaId: -1, topics: [{ topic, partitions: [{}] }] }),
  },
  {
    api: 'DeleteRecords',
    async prepare(scene) {
      await scene.ownTopic();
      await scene.must('Produce', scene.produce(batch()));
    },
    request: ({ topic }) => ({
      topics: [{ name: topic, partitions: [{ offset: 1 }] }],
      timeoutMs: 30_000,
    }),
    effect: (scene) => asked(scene, 'ListOffsets', offsetAt(scene, -2)),
    also: { offset: [3, 4] },
    except: /timeoutMs=(0|-\d|min)/,
  },
  {
    api: 'DescribeProducers',
    async prepare(scene) {
      await scene.ownTopic();
      await newProducer(scene);
      await scene.must('Produce', scene.produce(batchOf(scene)));
    },
    request: ({ topic }) => ({ topics: [{ name: topic, partitionIndexes: [0] }] }),
  },
];

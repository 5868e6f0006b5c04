/** Producer ids and transactions. */
import { valuesOf } from '../messages.ts';
import type { Message } from '../messages.ts';
import type { Scene } from '../scene.ts';
import { asked, isOwn } from '../variations.ts';
import type { Base } from '../variations.ts';
import { consuming, offsets, offsetsOf, stable } from './groups.ts';
import { batchOf, newProducer, stored } from './records.ts';

const TRANSACTIONAL = 0x10;

const producer = ({ transactionalId, producerId, producerEpoch }: Scene): Message => ({
  transactionalId,
  producerId,
  producerEpoch,
});

async function initialized(scene: Scene): Promise<void> {
  await scene.sharedTopic('transactions');
  await newProducer(scene, scene.transactionalId);
}

const addition = (scene: Scene): Message => ({
  v3AndBelowTransactionalId: scene.transactionalId,
  v3AndBelowProducerId: scene.producerId,
  v3AndBelowProducerEpoch: scene.producerEpoch,
  v3AndBelowTopics: [{ name: scene.topic, partitions: [0] }],
});

export async function begun(scene: Scene): Promise<void> {
  await initialized(scene);
  await scene.must('AddPartitionsToTxn', addition(scene));
}

async function withOwnTopic(scene: Scene): Promise<void> {
  await scene.ownTopic();
  await newProducer(scene, scene.transactionalId);
}

const write = (scene: Scene): Message =>
  scene.produce(batchOf(scene, TRANSACTIONAL), { transactionalId: scene.transactionalId });

async function state(scene: Scene): Promise<string> {
  const request = { transactionalIds: [scene.transactionalId] };
  const until = (answer: Message): boolean =>
    !String(valuesOf(answer, 'transactionState')[0]).startsWith('Prepare');
  await scene.must('DescribeTransactions', request, { until });
  // The partition of a group depends on its name.
  const without = ['transactionalId', 'transactionStartTimeMs', 'partitions'];
  return asked(scene, 'DescribeTransactions', request, { without });
}

export const TRANSACTIONS: readonly Base[] = [
  { api: 'InitProducerId', title: 'idempotent', request: () => ({ transactionTimeoutMs: 60_000 }) },
  {
    api: 'InitProducerId',
    title: 'again',
    prepare: initialized,
    request: (scene) => ({ ...producer(scene), transactionTimeoutMs: 60_000 }),
    effect: state,
    also: { transactionTimeoutMs: [900_000, 900_001] },
  },
  { api: 'AddPartitionsToTxn', prepare: initialized, request: addition, effect: state },
  {
    api: 'AddPartitionsToTxn',
    title: 'batched',
    versions: [4, 5],
    prepare: initialized,
    request: (scene) => ({
      transactions: [{ ...producer(scene), topics: [{ name: scene.topic, partitions: [0] }] }],
    }),
    effect: state,
    except: /=(?!(other|flipped|\+1|\[max\])$)/,
  },
  {
    api: 'AddOffsetsToTxn',
    prepare: initialized,
    request: (scene) => ({ ...producer(scene), groupId: scene.group }),
    effect: state,
  },
  ...Object.entries({ ongoing: begun, empty: initialized }).map(([title, prepare]): Base => ({
    api: 'EndTxn',
    title,
    prepare,
    request: (scene) => ({ ...producer(scene), committed: true }),
    effect: state,
  })),
  {
    api: 'TxnOffsetCommit',
    async prepare(scene) {
      await initialized(scene);
      await stable(scene);
      await scene.must('AddOffsetsToTxn', { ...producer(scene), groupId: scene.group });
    },
    request: (scene) => ({
      ...producer(scene),
      groupId: scene.group,
      memberId: scene.memberId,
      generationIdOrMemberEpoch: scene.epoch,
      topics: offsetsOf(scene),
    }),
    async effect(scene) {
      await scene.must('EndTxn', { ...producer(scene), committed: true });
      await state(scene);
      return offsets(scene);
    },
  },
  ...Object.entries({ 'no group': (scene: Scene) => (scene.epoch = -1), consumer: consuming }).map(
    ([title, join]): Base => ({
      api: 'TxnOffsetCommit',
      title,
      versions: [5, 6],
      async prepare(scene) {
        await initialized(scene);
        await join(scene);
      },
      request: (scene) => ({
        ...producer(scene),
        groupId: scene.group,
        memberId: scene.memberId,
        generationIdOrMemberEpoch: scene.epoch,
        topics: offsetsOf(scene),
      }),
      except: /^(?!generationIdOrMemberEpoch=(\+1|-1)|valid)/,
    }),
  ),
  {
    api: 'Produce',
    title: 'in a transaction',
    versions: [11, 12],
    prepare: withOwnTopic,
    request: write,
    effect: stored,
    also: { acks: [1] },
    except: /^(topicData|timeoutMs|acks=(0|\+1))/,
  },
  {
    api: 'WriteTxnMarkers',
    async prepare(scene) {
      await withOwnTopic(scene);
      await scene.must('Produce', write(scene));
    },
    request: (scene) => ({
      markers: [{ ...producer(scene), topics: [{ name: scene.topic, partitionIndexes: [0] }] }],
    }),
    // Kafka never answers these.
    except: /(topics|partitionIndexes)=twice/,
  },
  {
    api: 'DescribeTransactions',
    prepare: begun,
    request: (scene) => ({ transactionalIds: [scene.transactionalId] }),
  },
  {
    api: 'ListTransactions',
    prepare: begun,
    request: ({ producerId }) => ({ stateFilters: ['Ongoing'], producerIdFilters: [producerId] }),
    shows: isOwn,
    also: {
      stateFilters: ['ongoing', 'Empty', 'Dead'],
      transactionalIdPattern: ['.*', '(', 'transaction'],
    },
    except: /durationFilter=(0|\+1)/,
  },
];

import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { ApiError } from '@relevo/base/errors';
import { METADATA_LOG_TOPIC_ID, ZERO_UUID } from '@relevo/base/ids';
import type { CreateTopic } from '#compiled/commands';
import { decideControllerCommand } from '#compiled/decide';
import { validateMetadataRecord } from '#compiled/records';
import {
  TOPIC_DEFAULTS,
  TOPIC_SETTING_NAMES,
  describeTopicSettings,
  hasRetention,
  isCompacted,
  effectiveMinInSyncReplicas,
  checkTopicSetting,
  topicSettings,
} from '#compiled/settings/topic-config';
import { describe, expect, test } from 'vitest';
import { Cluster, DEFAULTS, creation, ids, topicId } from './cluster.ts';

const three = (): Cluster => new Cluster().start(1, 2, 3);

describe('creating a topic', () => {
  test('with given numbers or with the defaults of the cluster', () => {
    const cluster = three();
    const answer = cluster.run(creation('orders', 1, { partitions: 6 }));
    expect(answer).toMatchObject({ partitions: 6, replicationFactor: 3 });
    cluster.create('one');
    expect(cluster.topic('one').partitions.length).toBe(1);
    expect(cluster.partition('orders', 5)).toMatchObject({ leaderEpoch: 0, partitionEpoch: 0 });
    expect(cluster.partition('orders', 5).isr).toEqual(cluster.partition('orders', 5).replicas);
  });

  test('again with the same id gives the same answer', () => {
    const cluster = three();
    const command = creation('orders', 1, { partitions: 6 });
    const answer = cluster.run(command);
    const entries = cluster.log.length;
    expect(cluster.run(command)).toEqual(answer);
    expect(cluster.log.length).toBe(entries);
    expect(cluster.refusal(creation('orders', 2))).toBe('TOPIC_ALREADY_EXISTS');
  });

  test('with validateOnly changes nothing', () => {
    const cluster = three();
    const answer = cluster.run(creation('orders', 1, { partitions: 2, validateOnly: true }));
    expect(answer.partitions).toBe(2);
    expect(cluster.image.topicsByName.size).toBe(0);
  });

  test('with an assignment: the live brokers are in sync', () => {
    const cluster = three();
    cluster.fence(1);
    cluster.create('orders', { assignment: [ids(1, 2), ids(3, 1)] });
    expect(cluster.show('orders', 0)).toBe('(1) 2* e0 v0');
    expect(cluster.show('orders', 1)).toBe('3* (1) e0 v0');
  });

  const refused: [string, Partial<CreateTopic>, string, RegExp][] = [
    ['no name', { name: '' }, 'INVALID_TOPIC_EXCEPTION', /1 to 249/],
    ['a dot', { name: '.' }, 'INVALID_TOPIC_EXCEPTION', /invalid/],
    ['two dots', { name: '..' }, 'INVALID_TOPIC_EXCEPTION', /invalid/],
    [
      'the name of the metadata log',
      { name: '__cluster_metadata' },
      'INVALID_TOPIC_EXCEPTION',
      /"__cluster_metadata" is reserved for internal use .*: choose another/,
    ],
    ['Kafka’s own', { name: '__consumer_offsets' }, 'INVALID_TOPIC_EXCEPTION', /reserved/],
    ['Kafka’s own', { name: '__transaction_state' }, 'INVALID_TOPIC_EXCEPTION', /reserved/],
    ['Kafka’s own', { name: '__share_group_state' }, 'INVALID_TOPIC_EXCEPTION', /reserved/],
    ['one of ours', { name: '__relevo_groups' }, 'INVALID_TOPIC_EXCEPTION', /reserved/],
    ['no topic id', { topicId: ZERO_UUID }, 'INVALID_REQUEST', /reserved for internal use/],
    [
      'the quorum’s id',
      { topicId: METADATA_LOG_TOPIC_ID },
      'INVALID_REQUEST',
      /reserved for internal use/,
    ],
    ['a slash', { name: 'a/b' }, 'INVALID_TOPIC_EXCEPTION', /"a\/b" is invalid/],
    ['a long name', { name: 'x'.repeat(250) }, 'INVALID_TOPIC_EXCEPTION', /250 characters/],
    ['an existing name', { name: 'taken' }, 'TOPIC_ALREADY_EXISTS', /"taken" already exists/],
    ['too many replicas', { replicationFactor: 4 }, 'INVALID_REPLICATION_FACTOR', /up to 3/],
    ['too many partitions', { partitions: 10_001 }, 'INVALID_PARTITIONS', /1 to 10000/],
    [
      'an unknown setting',
      set('retension.ms', '1'),
      'INVALID_CONFIG',
      /did you mean retention\.ms/,
    ],
    ['not a number', set('retention.ms', 'a week'), 'INVALID_CONFIG', /whole number from -1/],
    ['a number out of range', set('segment.bytes', '1'), 'INVALID_CONFIG', /from 65536/],
    ['an empty number', set('retention.ms', ''), 'INVALID_CONFIG', /whole number/],
    ['an unknown value', set('flush.mode', 'never'), 'INVALID_CONFIG', /sync or os/],
    ['an unknown policy', set('cleanup.policy', 'keep'), 'INVALID_CONFIG', /delete or compact/],
    ['not a share', set('min.cleanable.dirty.ratio', '1.5'), 'INVALID_CONFIG', /from 0 to 1/],
    [
      'an assignment with a partition count',
      { assignment: [ids(1)], partitions: 1 },
      'INVALID_REQUEST',
      /combined/,
    ],
  ];
  test.each(refused)('%s: refused, and the message says what to do', (_, more, code, message) => {
    const cluster = three();
    cluster.create('taken');
    const error = thrownBy(() =>
      decideControllerCommand(cluster.image, creation('new', 9, more), DEFAULTS),
    );
    expect(error.code).toBe(code);
    expect(error.message).toMatch(message);
  });

  test('the default replication factor is not reduced silently', () => {
    const cluster = new Cluster().start(1);
    const error = thrownBy(() =>
      decideControllerCommand(cluster.image, creation('new', 9), DEFAULTS),
    );
    expect(error.message).toBe(
      'replication factor 3 (the default) needs 3 live brokers, but there is 1 live broker: ' +
        'start more, or use a replication factor up to 1',
    );
  });
});

function set(name: string, value: string): Partial<CreateTopic> {
  return { config: new Map([[name, value]]) };
}

function thrownBy(run: () => unknown): ApiError {
  try {
    run();
  } catch (error) {
    if (error instanceof ApiError) return error;
    throw error;
  }
  throw new Error('nothing was refused');
}

describe('names under __', () => {
  test.each(['__debezium-heartbeat.orders', '__', '__relevo', '__cluster_metadata2'])(
    '%s is allowed',
    (name) => {
      const cluster = three();
      cluster.create(name);
      expect(cluster.topic(name).name).toBe(name);
    },
  );
});

describe('a topic that exists', () => {
  test('with a name that was reserved later stays and can be deleted', () => {
    const cluster = three();
    const record = {
      kind: 'topicCreation',
      topicId: topicId(1),
      name: '__consumer_offsets',
      internal: false,
    } as const;
    expect(validateMetadataRecord(record)).toBeUndefined();
    cluster.apply([record]);
    cluster.run({ kind: 'deleteTopic', name: '__consumer_offsets' });
    expect(cluster.image.topicsById.size).toBe(0);
  });

  test('has an id that no other topic can use', () => {
    const cluster = three();
    cluster.run(creation('orders', 1));
    const other = creation('others', 1);
    expect(() => cluster.run(other)).toThrow(/id A{21}1 belongs to topic "orders": use a new one/);
    expect(cluster.refusal(other)).toBe('INVALID_REQUEST');
  });

  test('can be deleted and created again with another id', () => {
    const cluster = three();
    const first = cluster.create('orders').id;
    expect(cluster.run({ kind: 'deleteTopic', name: 'orders' }).topicId).toBe(first);
    expect(cluster.image.topicsById.size).toBe(0);
    expect(cluster.create('orders').id).not.toBe(first);
    const missing = { kind: 'deleteTopic', name: 'order' } as const;
    const error = thrownBy(() => decideControllerCommand(cluster.image, missing, DEFAULTS));
    expect(error.message).toBe('topic "order" does not exist: did you mean "orders"?');
  });

  test('can get more partitions, but not fewer', () => {
    const cluster = three();
    cluster.create('orders', { partitions: 2 });
    const grow = { kind: 'createPartitions', topic: 'orders', partitions: 5, seed: 1 } as const;
    expect(cluster.refusal({ ...grow, partitions: 2 })).toBe('INVALID_PARTITIONS');
    expect(cluster.run(grow).partitions).toBe(5);
    expect(cluster.topic('orders').partitions.map((p) => p.replicas.length)).toEqual([
      3, 3, 3, 3, 3,
    ]);
    const leaders = cluster.topic('orders').partitions.map((p) => p.leader);
    expect(new Set(leaders.slice(0, 3)).size).toBe(3);
  });

  test('can get more partitions on chosen brokers', () => {
    const cluster = three();
    cluster.create('orders', { partitions: 1, replicationFactor: 2 });
    const grow = { kind: 'createPartitions', topic: 'orders', partitions: 3, seed: 1 } as const;
    cluster.run({ ...grow, assignment: [ids(3, 1), ids(2, 3)] });
    const { partitions } = cluster.topic('orders');
    expect(partitions.slice(1).map(({ replicas }) => replicas)).toEqual([ids(3, 1), ids(2, 3)]);
    for (const assignment of [[ids(1, 2)], [ids(1), ids(2)], [ids(1, 1), ids(1, 2)]]) {
      const more = { ...grow, partitions: 5, assignment };
      expect(cluster.refusal(more)).toBe('INVALID_REPLICA_ASSIGNMENT');
    }
  });

  test('is not deleted if the caller means another one with its name', () => {
    const cluster = three();
    const { id } = cluster.create('orders');
    const other = { kind: 'deleteTopic', name: 'orders', topicId: topicId(77) } as const;
    expect(cluster.refusal(other)).toBe('UNKNOWN_TOPIC_ID');
    expect(cluster.run({ ...other, topicId: id }).topicId).toBe(id);
  });

  test('can have its settings changed and reset', () => {
    const cluster = three();
    cluster.create('orders', set('retention.ms', '1000'));
    const alter = { kind: 'alterTopicConfig', topic: 'orders', set: new Map(), unset: [] } as const;
    cluster.run({ ...alter, set: new Map([['flush.mode', 'os']]), unset: ['retention.ms'] });
    expect([...cluster.topic('orders').config]).toEqual([['flush.mode', 'os']]);
    expect(cluster.refusal({ ...alter, unset: ['retention'] })).toBe('INVALID_CONFIG');
    expect(
      cluster.refusal({ ...alter, set: new Map([['flush.mode', 'os']]), unset: ['flush.mode'] }),
    ).toBe('INVALID_REQUEST');
    const entries = cluster.log.length;
    cluster.run({ ...alter, set: new Map([['flush.mode', 'os']]) });
    expect(cluster.log.length).toBe(entries);
  });
});

describe('settings', () => {
  test('all defaults are valid values', () => {
    const all = describeTopicSettings(new Map());
    const withEffect = all.filter(({ note }) => note === '').map(({ name }) => name);
    expect(withEffect).toEqual(TOPIC_SETTING_NAMES);
    const cluster = three();
    const config = new Map(all.map(({ name, value }) => [name, value]));
    cluster.create('orders', { config });
    expect(topicSettings(cluster.topic('orders').config)).toEqual(TOPIC_DEFAULTS);
  });

  test.each([
    ['cleanup.policy', ' delete, compact', 'delete,compact'],
    ['cleanup.policy', 'compact,compact', 'compact'],
    ['cleanup.policy', ' ', ''],
    ['max.message.bytes', '2147483647', '2147483647'],
    ['max.message.bytes', '0', '0'],
    ['min.insync.replicas', '+040000', '40000'],
    ['retention.bytes', '-2', '-2'],
    ['unclean.leader.election.enable', 'TRUE', 'true'],
    ['retention.ms', '9223372036854775807', '9223372036854775807'],
    ['min.cleanable.dirty.ratio', '.50', '0.5'],
    ['min.cleanable.dirty.ratio', '1.0E-4', '0.0001'],
    ['min.cleanable.dirty.ratio', '1e-9d', '1e-9'],
    ['min.cleanable.dirty.ratio', '0.3333333333333333', '0.3333333333333333'],
    ['flush.messages', '1', '1'],
    ['compression.type', 'zstd', 'zstd'],
    ['leader.replication.throttled.replicas', '0:1,1:2', '0:1,1:2'],
  ])('%s=%s is accepted as in Kafka', (name, given, stored) => {
    expect(checkTopicSetting(name, given)).toBe(stored);
  });

  test('without an effect are stored and reset like others', () => {
    const cluster = three();
    cluster.create('orders', { config: new Map([['flush.ms', ' 5 ']]) });
    expect(cluster.topic('orders').config).toEqual(new Map([['flush.ms', '5']]));
    cluster.run({ kind: 'alterTopicConfig', topic: 'orders', set: new Map(), unset: ['flush.ms'] });
    expect(cluster.topic('orders').config.size).toBe(0);
  });

  test('a segment.ms below a second is kept, but counts as a second', () => {
    const config = new Map([['segment.ms', checkTopicSetting('segment.ms', '100')]]);
    expect(topicSettings(config).segmentMs).toBe(1000);
    const described = describeTopicSettings(config).find(({ name }) => name === 'segment.ms');
    expect(described).toMatchObject({ value: '100', inherited: { value: '604800000' } });
  });

  test('a max.message.bytes above the largest batch is kept, but counts as that', () => {
    const cluster = three();
    cluster.create('orders', set('max.message.bytes', '1000000000'));
    const { config } = cluster.topic('orders');
    expect(config.get('max.message.bytes')).toBe('1000000000');
    expect(topicSettings(config).maxMessageBytes).toBe(BATCH_BYTES_MAX);
  });

  test('min.insync.replicas may be above the replication factor', () => {
    const cluster = three();
    cluster.create('orders', set('min.insync.replicas', '4'));
    expect(effectiveMinInSyncReplicas(topicSettings(cluster.topic('orders').config), 3)).toBe(3);
  });

  test('values may be empty, long, and in any order', () => {
    const cluster = three();
    const replicas = Array.from({ length: 2000 }, (_, partition) => `${partition}:1`).join(',');
    const neither = set('cleanup.policy', '');
    const long = set('leader.replication.throttled.replicas', replicas);
    const both = set('cleanup.policy', 'delete,compact');
    for (const [name, options] of Object.entries({ neither, long, both })) {
      cluster.create(name, options);
      expect(cluster.topic(name).config).toEqual(options.config);
    }
    expect(topicSettings(cluster.topic('both').config).cleanupPolicy).toBe('compact,delete');
    const kept = topicSettings(cluster.topic('neither').config);
    expect([isCompacted(kept), hasRetention(kept)]).toEqual([false, false]);
  });

  test('topic settings override those of the node', () => {
    const node = { ...TOPIC_DEFAULTS, retentionMs: 5, flushMode: 'os' } as const;
    const settings = topicSettings(
      new Map([
        ['retention.ms', '7'],
        ['unclean.leader.election.enable', 'true'],
      ]),
      node,
    );
    expect(settings).toMatchObject({
      retentionMs: 7,
      flushMode: 'os',
      uncleanLeaderElectionEnable: true,
    });
  });

  test('min.insync.replicas is at most the number of replicas', () => {
    expect(
      [1, 2, 3].map((replicas) => effectiveMinInSyncReplicas(TOPIC_DEFAULTS, replicas)),
    ).toEqual([1, 2, 2]);
  });
});

describe('internal topics', () => {
  const cluster = () => new Cluster().start(1, 2, 3);

  test('have reserved names, and only brokers create them', () => {
    const made = cluster();
    expect(made.refusal(creation('__consumer_offsets', 1))).toBe('INVALID_TOPIC_EXCEPTION');
    expect(made.refusal(creation('orders', 1, { internal: true }))).toBe('INVALID_TOPIC_EXCEPTION');
    made.run(creation('__consumer_offsets', 1, { internal: true }));
    expect(made.topic('__consumer_offsets').internal).toBe(true);
  });

  test('cannot be deleted or grow, and keep all their records', () => {
    const made = cluster();
    made.run(creation('__relevo_state', 1, { internal: true }));
    const topic = '__relevo_state';
    expect(made.refusal({ kind: 'deleteTopic', name: topic })).toBe('INVALID_TOPIC_EXCEPTION');
    const growth = { kind: 'createPartitions', topic, partitions: 50, seed: 1 } as const;
    expect(made.refusal(growth)).toBe('INVALID_TOPIC_EXCEPTION');
    const change = (name: string, value: string): string =>
      made.refusal({ kind: 'alterTopicConfig', topic, set: new Map([[name, value]]), unset: [] });
    expect(change('max.message.bytes', '2000000')).toBe('NONE');
    expect(change('retention.ms', '1000')).toBe('INVALID_TOPIC_EXCEPTION');
  });

  test('cannot be made to refuse what brokers write', () => {
    const made = cluster();
    const topic = '__consumer_offsets';
    const config = new Map([['max.message.bytes', '2097152']]);
    made.run(creation(topic, 1, { internal: true, config }));
    const change = (set: Record<string, string>, ...unset: string[]): string =>
      made.refusal({ kind: 'alterTopicConfig', topic, set: new Map(Object.entries(set)), unset });
    expect(change({ 'max.message.bytes': '1024' })).toBe('INVALID_TOPIC_EXCEPTION');
    expect(change({}, 'max.message.bytes')).toBe('INVALID_TOPIC_EXCEPTION');
    expect(change({ 'message.timestamp.before.max.ms': '0' })).toBe('INVALID_TOPIC_EXCEPTION');
    expect(change({ 'max.message.bytes': '3000000' })).toBe('NONE');
  });
});

test('the least lag of compaction cannot be above the greatest', () => {
  const cluster = three();
  const least = ['min.compaction.lag.ms', '2000'] as const;
  const most = ['max.compaction.lag.ms', '1000'] as const;
  expect(cluster.refusal(creation('orders', 1, { config: new Map([least, most]) }))).toBe(
    'INVALID_CONFIG',
  );
  cluster.run(creation('orders', 1, { config: new Map([least]) }));
  const change = { kind: 'alterTopicConfig', topic: 'orders', set: new Map([most]) } as const;
  expect(cluster.refusal({ ...change, unset: [] })).toBe('INVALID_CONFIG');
  expect(cluster.refusal({ ...change, unset: [least[0]] })).toBe('NONE');
});

test('a value that old Kafka clients could not read is refused', () => {
  const name = 'leader.replication.throttled.replicas';
  expect(() => checkTopicSetting(name, '€'.repeat(11_000))).toThrow('up to 32767 bytes');
});

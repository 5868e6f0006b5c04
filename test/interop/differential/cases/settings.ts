/** Each topic setting of Kafka, with values around its limits and in all forms. */
import { answerText } from '../answer-text.ts';
import { errorsOf, valuesOf } from '../messages.ts';
import type { Message } from '../messages.ts';
import { TOPIC, configsOf } from '../scene.ts';
import type { Scene } from '../scene.ts';
import { asked } from '../variations.ts';
import type { Case } from '../variations.ts';

const integers = (...limits: readonly number[]): readonly string[] => [
  ...['-3', '-2', '-1', '0', '1', ' 2000000 ', '+7', '007', '1.5', '1e3', '7d'],
  ...['2147483647', '2147483648', '9007199254740993', '9223372036854775807', '9223372036854775808'],
  ...['-9223372036854775808', ...limits.map(String)],
];
const SWITCH = ['true', 'false', ' TRUE ', '1', 'yes'];
const REPLICAS = ['*', '0:1', '0:1, 1:2', '0:1,0:1', '0:1,', '*,0:1', '0'];

export const VALUES: Readonly<Record<string, readonly string[]>> = {
  'cleanup.policy': [
    'delete',
    'compact',
    'compact,delete',
    'delete,compact',
    ' delete , compact ',
    'compact,compact',
    'compact,',
    'Compact',
    '[compact,delete]',
    'none',
  ],
  'compression.gzip.level': integers(9, 10),
  'compression.lz4.level': integers(17, 18),
  'compression.type': [
    'producer',
    'uncompressed',
    'gzip',
    'snappy',
    'lz4',
    ' zstd ',
    'ZSTD',
    'none',
  ],
  'compression.zstd.level': integers(-131_073, -131_072, 22, 23),
  'delete.retention.ms': integers(),
  'errors.deadletterqueue.group.enable': SWITCH,
  'file.delete.delay.ms': integers(),
  'flush.messages': integers(),
  'flush.ms': integers(),
  'follower.replication.throttled.replicas': REPLICAS,
  'index.interval.bytes': integers(),
  'internal.segment.bytes': ['1000', '2147483647', '2147483648'],
  'leader.replication.throttled.replicas': REPLICAS,
  'local.retention.bytes': integers(),
  'local.retention.ms': integers(),
  'max.compaction.lag.ms': integers(),
  'max.decompressed.message.bytes': integers(2_147_483_639, 2_147_483_640),
  'max.message.bytes': integers(10_485_760, 104_857_600),
  'message.downconversion.enable': ['true'],
  'message.format.version': ['3.0'],
  'message.timestamp.after.max.ms': integers(),
  'message.timestamp.before.max.ms': integers(),
  'message.timestamp.difference.max.ms': ['1000'],
  'message.timestamp.type': ['CreateTime', ' LogAppendTime ', 'logappendtime', 'NoTimestampType'],
  'min.cleanable.dirty.ratio': [
    '0',
    '1',
    '.5',
    '+0.50',
    '1.',
    '1.0E-4',
    '0.001',
    '1e-9',
    '0.3333333333333333',
    '0.5d',
    '0.5f',
    '0,5',
    '-0.1',
    '1.01',
    'NaN',
    'Infinity',
  ],
  'min.compaction.lag.ms': integers(),
  'min.insync.replicas': integers(2, 32_768),
  preallocate: SWITCH,
  'remote.copy.lag.bytes': integers(),
  'remote.copy.lag.ms': integers(),
  'remote.log.copy.disable': SWITCH,
  'remote.log.delete.on.disable': SWITCH,
  'remote.storage.enable': SWITCH,
  'retention.bytes': integers(),
  'retention.ms': integers(),
  'segment.bytes': integers(65_535, 65_536, 1_048_575, 1_048_576),
  'segment.index.bytes': integers(3, 4),
  'segment.jitter.ms': integers(),
  'segment.ms': integers(),
  'unclean.leader.election.enable': SWITCH,
  'flush.mode': ['os'],
  'group.protects.retention': ['true'],
  'group.protects.retention.bytes': ['1'],
  'group.protects.retention.ms': ['1'],
  'key.schema.validation': ['count'],
  'confluent.key.schema.validation': ['true'],
  'confluent.key.subject.name.strategy': ['RecordNameStrategy'],
  'value.schema.validation': ['count'],
  'confluent.value.schema.validation': ['true'],
  'confluent.value.subject.name.strategy': ['RecordNameStrategy'],
  'confluent.schema.validation.context.name': ['.prod'],
  'schema.id.required': ['true'],
  'min.insync.racks': ['1'],
  'leader.preferred.racks': ['a,b'],
  'topic.frozen': ['false'],
};

const DETAILS = ['resourceType', 'resourceName', 'name', 'readOnly', 'isSensitive'];

const described = (scene: Scene, name: string, includeSynonyms: boolean): Promise<string> => {
  const resources = [{ resourceType: TOPIC, resourceName: scene.topic, configurationKeys: [name] }];
  return asked(
    scene,
    'DescribeConfigs',
    { resources, includeSynonyms },
    { without: [...DETAILS, 'synonyms'] },
  );
};

/** Checks a creation, then changes an existing topic and describes it. */
async function set(scene: Scene, name: string, value: string | null): Promise<string> {
  await scene.sharedTopic('settings');
  const configs = configsOf({ [name]: value });
  const topics = [{ name: scene.name, numPartitions: 1, replicationFactor: 1, configs }];
  const created = await scene.ask('CreateTopics', {
    topics,
    timeoutMs: 30_000,
    validateOnly: true,
  });
  const creation = answerText(
    scene,
    {
      api: 'CreateTopics',
      shows: (item: Message) => item['configs'] !== undefined || item['name'] === name,
      without: [...DETAILS, 'topicId', 'numPartitions', 'replicationFactor', 'configSource'],
    },
    created,
  );
  const resources = [{ resourceType: TOPIC, resourceName: scene.topic, configs }];
  const altered = await scene.ask('AlterConfigs', { resources });
  const text = `${creation} → ${answerText(scene, { api: 'AlterConfigs', without: DETAILS }, altered)}`;
  if (errorsOf(altered ?? {}).length > 0) return text;
  await scene.caughtUp();
  return `${text} → ${await described(scene, name, false)}`;
}

/** Fails when a newer Kafka has a setting without cases. */
async function namesWithoutCases(scene: Scene): Promise<string> {
  const resources = [{ resourceType: TOPIC, resourceName: scene.topic }];
  const names = valuesOf(await scene.must('DescribeConfigs', { resources }), 'name');
  return `[${names.filter((name) => !(String(name) in VALUES)).join(' ')}]`;
}

export const SETTING_CASES: readonly Case[] = [
  { api: 'DescribeConfigs', name: 'settings without cases', run: namesWithoutCases },
  ...Object.entries(VALUES).flatMap(([name, values]): Case[] => [
    {
      api: 'DescribeConfigs',
      name: `settings ${name} by default`,
      run: (scene) => described(scene, name, true),
    },
    ...[null, '', ...values].map((value) => ({
      api: 'AlterConfigs',
      name: `settings ${name}=${JSON.stringify(value)}`,
      run: (scene: Scene) => set(scene, name, value),
    })),
  ]),
];

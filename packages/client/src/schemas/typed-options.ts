/** Replaces `defineTopic` results in options with topic names, which the rest of the SDK works with. */
import { assert } from '@relevo/base/assert';
import { RelevoError } from '@relevo/client-connection/errors';
import { invalidArgument } from '@relevo/client-connection/options';
import type { NewTopic, TopicConfig } from '../admin-options.ts';
import type {
  ConsumedRecord,
  ConsumerOptions,
  PartitionStart,
} from '../consumer/consumer-options.ts';
import type { GroupConsumerOptions } from '../group/group-options.ts';
import type { ProcessorContext, ProcessorSetup } from '../processor/processor-options.ts';
import type { QueueOptions } from '../queue/queue-options.ts';
import { recordDecoder } from './decoding.ts';
import type { RecordDecoderFactory } from './decoding.ts';
import { schemaRegistryOf } from './registry.ts';
import type { SchemaRegistryClientDeps } from './registry.ts';
import { isTopicDefinition } from './topic.ts';
import type { Topic, TopicKey, TopicRecord, TypeCheckedRecordTuple, TopicValue } from './topic.ts';

type Reading<Options, From> = Omit<
  Options,
  'topics' | 'partitions' | 'key' | 'value' | 'serializers'
> &
  From;
type Topics<From> = { readonly topics: readonly From[] };
type Partitions<From> = {
  readonly partitions: readonly (Omit<PartitionStart, 'topic'> & { readonly topic: From })[];
};

export type TypedConsumerOptions<From extends Topic> = Reading<
  ConsumerOptions<never, never>,
  Topics<From> | Partitions<From>
>;
export type TypedGroupOptions<From extends Topic> = Reading<
  GroupConsumerOptions<never, never>,
  Topics<From>
>;
export type TypedQueueOptions<From extends Topic> = Reading<
  QueueOptions<never, never>,
  Topics<From>
>;
export type TypedProcessorSetup<From extends Topic, OutKey, OutValue> = Reading<
  ProcessorSetup<never, never, OutKey, OutValue>,
  Topics<From>
>;

export type TypedProcessorHandler<From extends Topic, OutKey, OutValue> = (
  record: ConsumedRecord<TopicKey<From>, TopicValue<From>>,
  context: ProcessorContext<OutKey, OutValue> & { readonly send: TypedSend },
) => unknown;

interface TypedSend {
  <To extends readonly Topic[]>(outputs: TypeCheckedRecordTuple<To>): void;
  <To extends Topic>(output: TopicRecord<To>): void;
}

export interface NewTypedTopic extends Omit<NewTopic, 'topic'> {
  readonly topic: Topic;
}

interface Sources {
  readonly topics?: readonly unknown[];
  readonly partitions?: readonly { readonly topic: unknown }[];
}

const STRATEGY_PREFIX = 'io.confluent.kafka.serializers.subject.';

/** Returns the options with topic names in place of `defineTopic` objects, and a decoder for those topics. */
export function resolveTopicDefinitionsInOptions<Options extends Sources>(
  options: Options | Sources,
  deps: SchemaRegistryClientDeps,
): [Options, RecordDecoderFactory | undefined] {
  const { topics, partitions } = options ?? {};
  const given: unknown[] = Array.isArray(topics)
    ? topics
    : Array.isArray(partitions)
      ? partitions.map((each) => each?.topic)
      : [];
  if (!given.some(isTopicDefinition)) return [options as Options, undefined];
  for (const name of ['key', 'value', 'serializers']) {
    if (Reflect.get(options, name) === undefined) continue;
    throw new RelevoError(
      'INVALID_ARGUMENT',
      `defined topics say how they are read, so leave out the option ${name}`,
    );
  }
  const byName = new Map<string, Topic>();
  const nameOf = (topic: unknown): string => {
    if (!isTopicDefinition(topic))
      throw invalidArgument('a topic beside a defined one', 'the result of defineTopic too', topic);
    if ((byName.get(topic.name) ?? topic) !== topic)
      throw new RelevoError(
        'INVALID_ARGUMENT',
        `topic "${topic.name}" is given with two definitions`,
      );
    byName.set(topic.name, topic);
    return topic.name;
  };
  const named: Sources =
    given === topics
      ? { topics: given.map(nameOf) }
      : { partitions: (partitions ?? []).map((each) => ({ ...each, topic: nameOf(each?.topic) })) };
  const registry = schemaRegistryOf(deps);
  const decoderOf: RecordDecoderFactory = (record) => {
    const topic = byName.get(record.topic);
    assert(topic !== undefined, 'records come only from the given topics');
    return recordDecoder(topic, record, registry);
  };
  return [{ ...options, ...named } as Options, decoderOf];
}

/** Adds the topic settings that turn on the brokers' schema validation. Settings in `config` take precedence. */
export function withSchemaValidationSettings(topic: Topic, config: TopicConfig = {}): TopicConfig {
  const added: Record<string, string> = {};
  for (const { name, schema, subject } of [topic.key, topic.value]) {
    if (schema === undefined) continue;
    const setting = `${name}.schema.validation`;
    const strategy = `confluent.${name}.subject.name.strategy`;
    if (!(setting in config || `confluent.${setting}` in config)) added[setting] = 'refuse';
    if (subject === `${topic.name}-${name}` || config[setting] === 'off') continue;
    if (subject === schema.recordName) added[strategy] = `${STRATEGY_PREFIX}RecordNameStrategy`;
    else if (subject === `${topic.name}-${schema.recordName}`)
      added[strategy] = `${STRATEGY_PREFIX}TopicRecordNameStrategy`;
    else {
      const message = `brokers cannot check topic "${topic.name}" against subject "${subject}"; name the subject TOPIC-${name}, RECORD or TOPIC-RECORD, or set ${setting} to off`;
      throw new RelevoError('INVALID_ARGUMENT', message);
    }
  }
  // With its id in a header, a key has the bytes of a plain one, so both reach the same partition.
  if (topic.key.schema && topic.schemaIdIn === 'header') added['schema.id.required'] = 'false';
  return { ...added, ...config };
}

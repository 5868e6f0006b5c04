import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import {
  addingReplicasOf,
  removingReplicasOf,
  replicationFactorOf,
  targetReplicasOf,
} from '@relevo/controller/moves/moves';
import { existingTopicRefusal } from '@relevo/domain/existing-topic';
import { topicReplicationOf } from '@relevo/domain/topic-replication';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { TOPIC_ROUTES, TopicTotals } from '@relevo/http-api/routes/topics';
import { topicSettingDescriptionOf } from '@relevo/controller/settings/topic-config';
import { MetadataResponseCache } from '@relevo/services/core/metadata-response-cache';
import type {
  DescribedMetadata,
  LiveTopicMetadata,
  TopicPartitionMetadata,
} from '@relevo/services/core/topic-metadata-service';
import type { LogStatsLookup } from '../../inspection/broker-stats-collector.ts';
import { settingValuesAsText, warningsField } from '../call.ts';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export function topicHandlers({
  admin,
  topics,
  overview,
  undo,
}: HttpApiServerDeps): RouteHandlers<typeof TOPIC_ROUTES> {
  const shared = new MetadataResponseCache<HttpRouteOutput<'listPartitions'>>();
  return {
    listTopics: async (_, { caller }) => {
      const logs = await overview.logs(caller);
      return { topics: topicsIn(topics.known(caller)).map((topic) => summaryOf(topic, logs)) };
    },
    listPartitions: async (_, { caller }) => {
      const metadata = topics.known(caller);
      const all = topicsIn(metadata);
      const answerWith = (logs: LogStatsLookup): HttpRouteOutput<'listPartitions'> => ({
        topics: all.map((topic) => ({
          name: topic.name,
          internal: topic.internal,
          partitions: partitionsOf(topic, logs),
        })),
      });
      return all.some(({ partitions }) => partitions.some(isBehind))
        ? answerWith(await overview.logs(caller))
        : shared.get(metadata, () => Object.freeze(answerWith(() => undefined)));
    },
    describeTopic: async ({ topic: name }, { caller }) => {
      const { topic, config } = defined(
        (await admin.describeTopics(caller, [name]))[0],
        'the described topic',
      );
      const logs = await overview.logs(caller, [name]);
      const partitions = partitionsOf(topic, logs).map((at) => ({
        ...at,
        ...logs(name, at.partition, at.leader),
      }));
      // Settings with a `note` have no effect in Relevo. Hide them unless the user has set them.
      const settings = config
        .filter(({ note, isDefault }) => note === '' || !isDefault)
        .map((setting) => ({
          ...setting,
          brokers: setting.isDefault ? setting.brokers : [],
          meaning: topicSettingDescriptionOf(setting.name),
        }));
      return {
        name,
        topicId: topic.id,
        internal: topic.internal,
        mirror: overview.mirrorOf(topic),
        restorableForMs: undo.periodMs,
        partitions,
        settings,
        ...totalsOf(topic, logs),
      };
    },
    createTopic: async (
      { name, partitions = -1, replicationFactor = -1, settings },
      { caller },
    ) => {
      const config = settingValuesAsText(settings);
      const { warnings, ...created } = await admin
        .createTopic(caller, {
          name,
          partitions,
          replicationFactor,
          config,
          assignment: [],
          validateOnly: false,
        })
        .catch(async (error: unknown) => {
          if (!(error instanceof ApiError) || error.code !== 'TOPIC_ALREADY_EXISTS') throw error;
          // Scripts take that error for success, so a topic that would lose their records gets another.
          const [found] = config.size === 0 ? [] : await admin.describeTopics(caller, [name]);
          const refusal = existingTopicRefusal(name, config, found?.config ?? []);
          throw refusal === undefined ? error : new ApiError('INVALID_CONFIG', refusal);
        });
      return { ...created, ...warningsField(warnings) };
    },
    alterTopicSettings: async ({ topic, set, unset }, { caller }) =>
      warningsField(
        await admin.alterTopicConfig(caller, topic, { set: settingValuesAsText(set), unset }),
      ),
    addPartitions: (input, { caller }) =>
      admin
        .createPartitions(caller, { ...input, assignment: [], validateOnly: false })
        .then(({ partitions, warnings }) => ({ partitions, ...warningsField(warnings) })),
    deleteTopic: async ({ topic, purge }, { caller }) => {
      await admin.deleteTopic(caller, topic, undefined, purge);
    },
    listDeletedTopics: async (_, { caller }) => ({ topics: await undo.list(caller) }),
    restoreTopic: ({ topic, topicId = '', as = '' }, { caller }) =>
      undo.restore(caller, { topic, topicId, newName: as }),
    purgeTopic: async ({ topic, topicId = '' }, { caller }) => {
      await undo.purge(caller, { topic, topicId });
    },
  };
}

const isBehind = ({ isr, replicas }: TopicPartitionMetadata): boolean =>
  isr.length < replicas.length;

const topicsIn = ({ topics }: DescribedMetadata): LiveTopicMetadata[] =>
  topics.filter((topic) => 'partitions' in topic).sort((a, b) => (a.name < b.name ? -1 : 1));

function summaryOf(
  topic: LiveTopicMetadata,
  logs: LogStatsLookup,
): HttpRouteOutput<'listTopics'>['topics'][number] {
  const { name, internal, partitions } = topic;
  return {
    name,
    internal,
    partitions: partitions.length,
    ...topicReplicationOf(partitions.map((one) => targetReplicasOf(one).length)),
    underReplicated: partitions.filter((one) => one.isr.length < replicationFactorOf(one)).length,
    offline: partitions.filter(({ leader }) => leader < 0).length,
    ...totalsOf(topic, logs),
  };
}

function totalsOf({ name, partitions }: LiveTopicMetadata, logs: LogStatsLookup): TopicTotals {
  const led = partitions.flatMap(({ leader }, partition) => logs(name, partition, leader) ?? []);
  return {
    uncountedPartitions: partitions.length - led.length,
    isUpperBound: led.some(({ isContiguous }) => !isContiguous),
    records: led.reduce((sum, log) => sum + log.endOffset - log.startOffset, 0),
    sizeBytes:
      led[0]?.sizeBytes === undefined
        ? undefined
        : led.reduce((sum, { sizeBytes = 0 }) => sum + sizeBytes, 0),
  };
}

const partitionsOf = (
  { name, partitions }: LiveTopicMetadata,
  logs: LogStatsLookup,
): HttpRouteOutput<'listPartitions'>['topics'][number]['partitions'] =>
  partitions.map((known, partition) => {
    const { leader, replicas, isr, move } = known;
    const lagOf = (replica: number): number => {
      const [ofLeader, own] = [logs(name, partition, leader), logs(name, partition, replica)];
      return ofLeader && own ? Math.max(0, ofLeader.endOffset - own.endOffset) : -1;
    };
    return {
      partition,
      leader,
      replicas,
      isr,
      adding: move && addingReplicasOf(known),
      removing: move && removingReplicasOf(known),
      lag: isBehind(known) ? replicas.map(lagOf) : undefined,
    };
  });

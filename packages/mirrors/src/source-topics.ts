/** Reads the offsets and settings of the source's topics, and tells which can be mirrored. */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber, errorMessageOf } from '@relevo/base/errors';
import { ZERO_UUID } from '@relevo/base/ids';
import {
  MIRROR_COPIED_TOPIC_SETTINGS,
  MIRROR_PINNED_TOPIC_SETTINGS,
} from '@relevo/controller/mirrors/mirror-rules';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { checkTopicSetting, describeTopicSettings } from '@relevo/controller/settings/topic-config';
import { TOPIC_FROZEN_SETTING } from '@relevo/controller/topics/topic-state';
import { mirrorArguments } from '@relevo/domain/mirror-hints';
import { withRetryAdvice } from '@relevo/domain/transient-errors';
import { SCHEMA_CONTEXT_SETTING, parseSchemaContextSetting } from '@relevo/domain/schema-contexts';
import { DescribeConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { describeConfigsRequest } from '@relevo/kafka-protocol/gen/describe-configs-request';
import type { DescribeConfigsResult } from '@relevo/kafka-protocol/gen/describe-configs-response';
import { TOPIC_RECREATED_REASON } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import { MirrorSourceError } from './source/source.ts';
import type {
  SourceCluster,
  SourceOffsetKind,
  SourceMetadata,
  SourceTopic,
} from './source/source.ts';

const TOPICS_PER_REQUEST = 500;
/** Kafka's codes in DescribeConfigs, for the resource type and for where a value comes from. */
const TOPIC_RESOURCE = 2;
const SET_ON_TOPIC = 1;
const BUILT_IN = 5;
const UNLIMITED = '9223372036854775807';
const OWN_DEFAULTS = new Map(
  describeTopicSettings(new Map()).map(({ name, value }) => [name, value]),
);
const TIMESTAMP_DIFFERENCE = 'message.timestamp.difference.max.ms';
/** The settings that tier a topic in Kafka, Confluent's server and Redpanda. */
const TIERED = ['remote.storage.enable', 'confluent.tier.enable', 'redpanda.remote.write'];

export interface SourceTopicSettings {
  readonly config: ReadonlyMap<string, string>;
  /** The settings of the source's topic that are not copied, as `name=value`. */
  readonly dropped: readonly string[];
  /** The source topic's tiered storage settings, as `name=value`. Empty if the topic is not tiered. */
  readonly tiering: readonly string[];
  /** Whether `config` leaves out the topic's schema context, because another team has it in this cluster. */
  readonly lacksContext?: boolean;
}

export const topicsSelectedByMirror = (
  { selectsTopic }: MirrorLink,
  { topics }: SourceMetadata,
): SourceTopic[] =>
  [...topics.values()]
    .filter(({ name, isInternal }) => !isInternal && selectsTopic(name))
    .sort((a, b) => (a.name < b.name ? -1 : 1));

/**
 * Says why a topic of the source cannot be copied, or returns undefined if it is still the one that the copy follows.
 */
export function unmirrorableTopicReason(
  topic: SourceTopic | undefined,
  { mirror, name, sourceTopicId: id }: MirroredTopic,
): string | undefined {
  const selection = mirrorArguments(mirror, [name]);
  if (topic === undefined || topic.error === 'UNKNOWN_TOPIC_OR_PARTITION')
    return `the source does not show the topic any more: keep the copy with "relevo mirror failover ${selection}", since it may be the last one`;
  if (topic.error !== 'NONE')
    return withRetryAdvice(
      topic.error,
      `the source answers ${topic.error}: ${ERROR_CODE_TABLE[topic.error].meaning}`,
    );
  if (topic.id === id) return undefined;
  if (topic.id !== ZERO_UUID && id !== ZERO_UUID) return TOPIC_RECREATED_REASON;
  return `the source has gained or lost topic ids, so this may be another topic: if it is the same, "relevo mirror resync ${selection}" deletes the copy and makes a new one`;
}

/**
 * Looks up one offset per partition in the source cluster: the log start, last stable offset or
 * high watermark, as `which` says. Returns them grouped by topic.
 */
export async function fetchSourceOffsets(
  source: SourceCluster,
  topics: readonly SourceTopic[],
  which: SourceOffsetKind,
): Promise<Map<string, number[]>> {
  const offsets = await source.offsets(
    topics.flatMap(({ partitions }) => partitions),
    which,
  );
  return new Map(
    topics.map(({ name, partitions }) => [name, offsets.splice(0, partitions.length)]),
  );
}

/**
 * Reads the topics' settings from the source, and returns a lookup by topic name. The lookup throws
 * for a topic that the source has not described.
 */
export async function readSourceTopicSettings(
  source: SourceCluster,
  topics: readonly SourceTopic[],
): Promise<(topic: string) => SourceTopicSettings> {
  const found = new Map<string, DescribeConfigsResult>();
  for (let at = 0; at < topics.length; at += TOPICS_PER_REQUEST) {
    const resources = topics.slice(at, at + TOPICS_PER_REQUEST).map(({ name }) => ({
      resourceType: TOPIC_RESOURCE,
      resourceName: name,
      configurationKeys: null,
    }));
    const { results } = await source.call('any', DescribeConfigsApi, () =>
      describeConfigsRequest({ resources }),
    );
    for (const result of results) found.set(result.resourceName, result);
  }
  return (topic) => {
    const result = found.get(topic);
    if (result?.errorCode === 0) return followed(result);
    const code = errorCodeFromWireNumber(result?.errorCode ?? -1);
    const advice =
      code === 'TOPIC_AUTHORIZATION_FAILED'
        ? ": give the mirror's user the right DescribeConfigs on it"
        : '';
    throw new MirrorSourceError(
      withRetryAdvice(
        code,
        `the source does not tell the settings of topic "${topic}" (${code})${advice}`,
      ),
    );
  };
}

/**
 * Guesses whether the source has a schema registry: it has the topic `_schemas`, or it is a Relevo
 * cluster, which always has one. Only Relevo's topics have `schema.id.required`.
 */
export async function seemsToHaveRegistry(
  source: SourceCluster,
  [resourceName = '']: ReadonlySet<string>,
): Promise<boolean> {
  if ((await source.metadata(['_schemas'])).topics.get('_schemas')?.error === 'NONE') return true;
  const resources = [
    { resourceType: TOPIC_RESOURCE, resourceName, configurationKeys: ['schema.id.required'] },
  ];
  const { results } = await source.call('any', DescribeConfigsApi, () =>
    describeConfigsRequest({ resources }),
  );
  return results.some(({ configs }) => configs.length > 0);
}

function followed({ resourceName, configs }: DescribeConfigsResult): SourceTopicSettings {
  const config = new Map<string, string>();
  const dropped: string[] = [];
  const sources = new Map(configs.map(({ name, configSource }) => [name, configSource]));
  const values = inOwnTerms(configs);
  for (const [name, value] of values) {
    const isPinned = MIRROR_PINNED_TOPIC_SETTINGS.includes(name);
    const configSource = sources.get(name) ?? BUILT_IN;
    if (configSource === BUILT_IN && !isPinned && isOwnDefault(name, value)) continue;
    try {
      if (MIRROR_COPIED_TOPIC_SETTINGS.includes(name))
        config.set(name, checkTopicSetting(name, value));
      // Copy the topic's schema registry context only if the source sets one. Kafka has no such
      // topic setting, so a value that a user has set on the copy must not be overwritten.
      else if (name === SCHEMA_CONTEXT_SETTING && parseSchemaContextSetting(value) !== undefined)
        config.set(name, checkTopicSetting(name, value));
      else if (configSource === SET_ON_TOPIC) dropped.push(`${name}=${value}`);
    } catch (error) {
      if (isPinned)
        throw new MirrorSourceError(
          `topic "${resourceName}" at the source: ${errorMessageOf(error)}`,
        );
      dropped.push(`${name}=${value}`);
    }
  }
  const local = ['local.retention.ms', 'local.retention.bytes'].flatMap((name) =>
    Number(values.get(name)) >= 0 ? `${name}=${values.get(name)}` : [],
  );
  const isTiered = TIERED.some((name) => values.get(name) === 'true');
  return { config, dropped, tiering: isTiered ? ['remote.storage.enable=true', ...local] : [] };
}

/** Translates a source topic's settings from Kafka's or Redpanda's names and values to Relevo's. */
function inOwnTerms(configs: DescribeConfigsResult['configs']): Map<string, string> {
  const values = new Map<string, string>();
  for (const { name, value } of configs) if (value !== null) values.set(name, value);
  // Redpanda describes a limit that is switched off as -1.
  for (const name of ['delete.retention.ms', 'segment.ms'])
    if (values.get(name) === '-1') values.set(name, UNLIMITED);
  // Kafka 3's `message.timestamp.difference.max.ms` is the fallback for these two settings.
  for (const name of ['message.timestamp.before.max.ms', 'message.timestamp.after.max.ms'])
    if ((values.get(name) ?? UNLIMITED) === UNLIMITED)
      values.set(name, values.get(TIMESTAMP_DIFFERENCE) ?? UNLIMITED);
  for (const name of [TIMESTAMP_DIFFERENCE, TOPIC_FROZEN_SETTING]) values.delete(name);
  return values;
}

/** Whether a source's built-in default stands for this cluster's. That of `group.protects.retention` differs by version. */
const isOwnDefault = (name: string, value: string): boolean =>
  name === 'group.protects.retention' ||
  OWN_DEFAULTS.get(name) === (value === UNLIMITED ? String(Number.MAX_SAFE_INTEGER) : value);

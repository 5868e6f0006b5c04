/** Reports client-visible broker settings that differ between the source and this cluster. They are not copied. */
import { quoteForShell } from '@relevo/base/shell-words';
import { DescribeConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { describeConfigsRequest } from '@relevo/kafka-protocol/gen/describe-configs-request';
import { undefinedOnApiError } from '../source/source.ts';
import type { SourceCluster, SourceMetadata } from '../source/source.ts';
import { formatSuggestedCliCommand } from './command.ts';

const BROKER_RESOURCE = 4;
/** Limits that cause a warning only if they are lower in this cluster than at the source. -1 means no limit. */
const LIMITS = [
  'transaction.max.timeout.ms',
  'transactional.id.expiration.ms',
  'producer.id.expiration.ms',
  'offsets.retention.minutes',
  'offset.metadata.max.bytes',
  'group.max.session.timeout.ms',
  'group.max.size',
  'group.consumer.max.size',
  'group.consumer.session.timeout.ms',
  'socket.request.max.bytes',
  'message.max.bytes',
  'log.retention.ms',
  'log.retention.bytes',
  'min.insync.replicas',
] as const;
const CHOICES = [
  'auto.create.topics.enable',
  'delete.topic.enable',
  'num.partitions',
  'log.message.timestamp.type',
  'group.share.record.lock.duration.ms',
  'group.share.delivery.count.limit',
] as const;
const MINIMUM = 'group.min.session.timeout.ms';

type Compared = (typeof LIMITS)[number] | (typeof CHOICES)[number] | typeof MINIMUM;

export interface MirrorTargetBrokerSettings {
  readonly textOf: (name: Compared | 'allow.everyone.if.no.acl.found' | 'archive.store') => string;
  readonly accepts: (name: Compared, value: string) => boolean;
  /** Whether the setting can change without a restart. */
  readonly isChangeable: (name: Compared) => boolean;
}

/** The settings of one of the source's brokers. A value is null if it is hidden or not set. */
export type SourceBrokerSettings = ReadonlyMap<string, string | null>;

/** Reads the settings of one of the source's brokers. The result is empty if the request fails. */
export async function readSourceBrokerSettings(
  source: SourceCluster,
  { nodes: [node = 0] }: SourceMetadata,
): Promise<SourceBrokerSettings> {
  const resources = [
    { resourceType: BROKER_RESOURCE, resourceName: String(node), configurationKeys: null },
  ];
  const answer = await undefinedOnApiError(
    source.call(node, DescribeConfigsApi, () => describeConfigsRequest({ resources })),
  );
  const settings = new Map(answer?.results[0]?.configs.map(({ name, value }) => [name, value]));
  const minutes = Number(
    settings.get('log.retention.minutes') ?? 60 * Number(settings.get('log.retention.hours')),
  );
  if (!settings.get('log.retention.ms') && minutes)
    settings.set('log.retention.ms', String(Math.max(-1, minutes * 60_000)));
  return settings;
}

export function brokerSettingMismatchWarnings(
  theirs: SourceBrokerSettings,
  ours: MirrorTargetBrokerSettings,
): string[] {
  const [warnings, changes]: [string[], string[]] = [[], []];
  if (!theirs.has('transaction.max.timeout.ms'))
    warnings.push(
      "the source does not tell all its brokers' settings: give the mirror's user DescribeConfigs on the cluster, or compare transaction.max.timeout.ms, offsets.retention.minutes and auto.create.topics.enable yourself",
    );
  if (theirs.get('log.cleanup.policy')?.includes('compact'))
    warnings.push(
      'new topics are compacted by default at the source, but here only with cleanup.policy=compact',
    );
  const compare = (name: Compared, matters: (there: string, here: string) => boolean): void => {
    const [there, here] = [theirs.get(name), ours.textOf(name)];
    if (!there || !matters(there, here)) return;
    const text = `${name} is ${there} at the source, and ${here} here`;
    if (!ours.accepts(name, there)) warnings.push(`${text}, where it cannot have that value`);
    else if (ours.isChangeable(name)) {
      warnings.push(text);
      changes.push(quoteForShell(`${name}=${there}`));
    } else
      warnings.push(
        `${text}: put "${name}: ${there}" into each broker's configuration, and restart it`,
      );
  };
  const limitOf = (text: string): number => (Number(text) < 0 ? Infinity : Number(text));
  for (const name of LIMITS) compare(name, (there, here) => limitOf(there) > limitOf(here));
  for (const name of CHOICES) compare(name, (there, here) => there !== here);
  compare(MINIMUM, (there, here) => Number(there) < Number(here));
  return changes.length > 0
    ? [...warnings, formatSuggestedCliCommand('config set', ...changes)]
    : warnings;
}

/** Formats the text output of the `relevo topic` commands. */
import { REDRIVE_SUFFIX } from '@relevo/domain/redrive-position';
import { joinAsProseList } from '@relevo/base/list-text';
import type { DescribedPartition, DescribedTopic } from '@relevo/client';
import { formatTable } from './cli-output.ts';
import type { TerminalStyle } from './style.ts';
import { bytesText, formatCountWithNoun } from './units.ts';

/** Formats a topic for `topic describe`: a table of its settings, and a table of its partitions. */
export function topicText(topic: DescribedTopic, style: TerminalStyle): string {
  const partitions = formatTable(
    ['partition', 'leader', 'epoch', 'replicas', 'in sync', 'eligible leaders', 'offline', ''],
    topic.partitions.map((described) => [
      described.partition,
      described.leader ?? style.red('none'),
      described.leaderEpoch,
      described.replicas.join(' '),
      listed(described.isr),
      listed(described.elr),
      listed(described.offline),
      style.yellow(partitionNote(described)),
    ]),
    style,
  );
  const count = formatCountWithNoun(topic.partitions.length, 'partition');
  const title = `${style.bold(topic.topic)} (id ${topic.topicId}, ${count})`;
  return `${title}${timelineText(topic)}\n\n${settingsTable(topic, style)}\n\n${partitions}`;
}

/** Formats the offsets at which a topic's log has diverged from its earlier contents, as after a restore. */
function timelineText({ topicId, timeline: { id, ancestors } }: DescribedTopic): string {
  if (id === topicId && ancestors.length === 0) return '';
  const forks = ancestors.map(
    (fork) =>
      `\n  left ${fork.id} at offsets ${listed(fork.ends)}${fork.isConsistent ? '' : ' (not one moment)'}`,
  );
  return `\ntimeline ${id}${forks.toReversed().join('')}`;
}

/** Lists a topic's settings: its own first, then those from the brokers' configuration, then the defaults. */
function settingsTable({ config }: DescribedTopic, style: TerminalStyle): string {
  const settings = config.map(({ name, value, isDefault, source, note, brokers }) => ({
    name,
    value: [
      note === '' ? value : `${value} (no effect)`,
      ...(isDefault ? brokers : []).map((own) => `broker ${own.broker} has ${own.value}`),
    ].join('; '),
    source,
  }));
  const from = (...sources: readonly string[]): typeof settings =>
    settings.filter(({ source }) => sources.includes(source));
  return formatTable(
    ['setting', 'value', 'source'],
    [...from('topic'), ...from('broker'), ...from('default')].map(({ name, value, source }) => [
      name,
      value,
      source,
    ]),
    style,
  );
}

const listed = (ids: readonly number[]): string => (ids.length === 0 ? '-' : ids.join(' '));

function partitionNote(described: DescribedPartition): string {
  const { leader, replicas, isr, elr, offline, adding, removing } = described;
  if (leader === undefined) return `no leader: ${whyNoLeader([...isr, ...elr], offline)}`;
  if (offline.length > 0) return `replica on broker ${offline.join(', ')} is offline`;
  const target = replicas.filter((id) => !removing.includes(id));
  const notes = [
    ...(isr.length < replicas.length - adding.length ? ['under-replicated'] : []),
    ...(adding.length + removing.length > 0 ? [`moving to ${target.join(' ')}`] : []),
  ];
  if (notes.length > 0) return notes.join(', ');
  return leader === replicas[0] ? '' : 'not led by its preferred leader';
}

/** Explains why a partition has no leader. `whole` lists the brokers that have all its acknowledged records. */
function whyNoLeader(whole: readonly number[], offline: readonly number[]): string {
  const away = whole.filter((id) => !offline.includes(id));
  if (away.length > 0) return `start broker ${joinAsProseList(away, 'or')}`;
  if (whole.length > 0) return `replica on broker ${whole.join(', ')} is offline, see its log`;
  return 'no replica is known to have all records';
}

/** Old records of a partition that are kept only for a group, for a queue or as dead letters. */
export interface RecordsKeptForLaggingGroup {
  readonly partition: number;
  readonly bytes: number;
  /** The first offset in the log. */
  readonly from: number;
  /** The consumer group with the most lag in this partition, or undefined if the broker has not determined it. */
  readonly group: string | undefined;
}

/** Formats a note on expired records that are kept for lagging groups. `kept` must be sorted largest first. */
export function recordsKeptForLaggingGroupsText(
  kept: readonly RecordsKeptForLaggingGroup[],
): string {
  const lines = [...Map.groupBy(kept, ({ group }) => group)].map(([group, some]) => {
    const bytes = some.reduce((sum, each) => sum + each.bytes, 0);
    return `\nretention keeps ${bytesText(bytes)} for ${holderText(group)}; most of it in partition ${some[0]?.partition}`;
  });
  return lines.length === 0 ? '' : `\n${lines.join('')}`;
}

function holderText(group: string | undefined): string {
  if (group === undefined) return 'readers that have not reported yet';
  if (!group.endsWith(REDRIVE_SUFFIX)) return `the queue or group ${group}`;
  return `the dead letters of ${group.slice(0, -REDRIVE_SUFFIX.length).replace(/:$/, '')}`;
}

/** A partition's range of offsets: one row of `relevo topic offsets`. */
export interface PartitionOffsets {
  readonly partition: number;
  /** The first offset in the log. */
  readonly earliest: number;
  /** The offset that the next record will get. */
  readonly latest: number;
  readonly records: number;
}

export interface TopicOffsets {
  readonly topic: string;
  readonly records: number;
  readonly partitions: readonly PartitionOffsets[];
}

export function topicOffsetsText(
  { topic, records, partitions }: TopicOffsets,
  style: TerminalStyle,
): string {
  const rows = partitions.map((offsets) => [
    offsets.partition,
    offsets.earliest,
    offsets.latest,
    offsets.records,
  ]);
  const title = `${style.bold(topic)}: ${formatCountWithNoun(records, 'record')}`;
  return `${title}\n${formatTable(['partition', 'earliest', 'latest', 'records'], rows, style)}`;
}

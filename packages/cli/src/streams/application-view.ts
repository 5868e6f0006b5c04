/** Shows stream applications, for `streams list` and `streams describe`. */
import type { DescribedGroup, ReaderReport } from '@relevo/client';
import { totalLag, type TotalLag } from '@relevo/domain/group-lag';
import { partitionEventTimes } from '@relevo/domain/stream-times';
import type { PartitionEventTime } from '@relevo/domain/stream-times';
import {
  streamMemberAddressOf,
  streamApplicationState,
  topologyEpochOf,
} from '@relevo/domain/stream-topology';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { lagCells, memberDisplayName } from '../group/group-view.ts';
import { memberProblemLines } from '../group/problem-view.ts';
import { formatTable } from '../cli-output.ts';
import type { TerminalStyle } from '../style.ts';
import { durationText, formatCountWithNoun } from '../units.ts';

interface Lag extends Omit<TotalLag, 'lag'> {
  /** The total number of unread records, or null if the lag is unknown for all partitions. */
  readonly lag: number | null;
}

export interface StreamsAppSummary extends Lag {
  readonly id: string;
  readonly state: string;
  readonly instances: readonly {
    readonly name: string;
    readonly host: string;
    readonly address: string | null;
    readonly partitions: number;
    /** The version of the topology that this instance runs. Only instances with the newest one get partitions. */
    readonly topologyEpoch: number;
    readonly report?: ReaderReport | undefined;
  }[];
}

export interface StreamsAppDescription
  extends StreamsAppSummary, Pick<StoredTopology, 'steps' | 'stores' | 'internalTopics'> {
  /** The topics that the application reads, including repartition topics. */
  readonly sources: readonly (Lag & { readonly topic: string })[];
  readonly times: readonly PartitionEventTime[];
}

export const streamsAppSummaryOf = (
  id: string,
  group: DescribedGroup | undefined,
): StreamsAppSummary => ({
  id,
  state: streamApplicationState(group?.state),
  instances: (group?.members ?? []).map((member) => ({
    name: memberDisplayName(member),
    host: member.host,
    address: streamMemberAddressOf(member.memberId) ?? null,
    partitions: member.owned.length,
    topologyEpoch: topologyEpochOf(member.memberId),
    report: member.report,
  })),
  ...lagIn(group?.partitions),
});

export function streamsAppDescriptionOf(
  id: string,
  { steps, stores, internalTopics }: StoredTopology,
  group: DescribedGroup | undefined,
): StreamsAppDescription {
  const sources = steps
    .flatMap(({ reads }) => reads ?? [])
    .map((topic) => ({ topic, ...lagIn(group?.partitions.filter((at) => at.topic === topic)) }));
  const times = partitionEventTimes(stores, group?.partitions ?? []);
  return { ...streamsAppSummaryOf(id, group), sources, times, steps, stores, internalTopics };
}

function lagIn(partitions: DescribedGroup['partitions'] = []): Lag {
  const total = totalLag(partitions);
  return partitions.some(({ lag }) => lag !== undefined) ? total : { ...total, lag: null };
}

const cellsOf = (total: Lag): ReturnType<typeof lagCells> =>
  lagCells({ ...total, lag: total.lag ?? undefined });

export const streamsAppsTable = (
  summaries: readonly StreamsAppSummary[],
  style: TerminalStyle,
): string =>
  formatTable(
    ['application', 'state', 'instances', 'lag', 'behind by'],
    summaries.map((each) => [each.id, each.state, each.instances.length, ...cellsOf(each)]),
    style,
  );

export function streamsAppText(
  { id, state, instances, sources, times, steps, stores }: StreamsAppDescription,
  style: TerminalStyle,
): string {
  const section = (head: string[], rows: Parameters<typeof formatTable>[1]): string[] =>
    rows.length === 0 ? [] : [formatTable(head, rows, style)];
  return [
    `${style.bold(id)}: ${state}, ${formatCountWithNoun(instances.length, 'instance')}`,
    ...section(
      ['instance', 'topology', 'host', 'address', 'partitions'],
      instances.map(({ name, topologyEpoch, host, address, partitions }) => [
        name,
        topologyEpoch,
        host,
        address ?? '-',
        partitions,
      ]),
    ),
    ...instances.flatMap(({ name, report }) => memberProblemLines(name, report, style)),
    ...section(
      ['topic', 'lag', 'behind by'],
      sources.map((source) => [source.topic, ...cellsOf(source)]),
    ),
    ...section(
      ['slowest partition', 'event time', 'behind others', 'holds back'],
      times
        .filter(({ holdsBack }) => holdsBack.length > 0)
        .map(({ topic, partition, timeMs, behindMs, holdsBack }) => [
          `${topic}-${partition}`,
          timeMs === null ? 'none yet' : new Date(timeMs).toISOString(),
          behindMs ? durationText(behindMs) : '-',
          holdsBack.join(', '),
        ]),
    ),
    ...section(
      ['step', 'does', 'from', 'store', 'to'],
      steps.map(({ label, inputs, reads, writes, store }, index) => [
        index + 1,
        label,
        reads ?? inputs.map((input) => `step ${input + 1}`).join(', '),
        store ?? '',
        writes && store ? `${writes} (late records)` : (writes ?? ''),
      ]),
    ),
    ...section(
      ['store', 'partitions', 'changelog'],
      stores.map(({ name, partitions, changelog }) => [name, partitions, changelog]),
    ),
  ].join('\n\n');
}

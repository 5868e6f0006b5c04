/**
 * Decides from which offsets a topic is copied when it rejoins, that is, becomes a mirror of the
 * cluster that took over from it. The dry run and the real rejoin share this code, so that they
 * agree.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { MirrorDivergencePoint } from '@relevo/controller/parts/mirrors';
import { isCompacted, topicSettings } from '@relevo/controller/settings/topic-config';
import { formatMessageWithNames, groupBy } from '../copy-support.ts';
import { formatOffsetCount } from '../leftovers.ts';
import { fetchSourceOffsets, readSourceTopicSettings } from '../source-topics.ts';
import type { SourceCluster } from '../source/source.ts';
import type { LocalLogRange } from './stranded-records.ts';

const WHY_WHOLE = {
  tombstones: 'it was away for over half its delete.retention.ms',
  gap: 'the source has deleted records after the cut',
  head: 'this site has deleted records that the source still has',
  compaction: 'this site has compacted beyond the cut',
};

interface RejoiningTopic {
  readonly name: string;
  readonly cut: MirrorDivergencePoint;
  readonly logs: readonly LocalLogRange[];
}

export interface PartitionRejoinPlan extends LocalLogRange {
  /** The log is rewound to this offset; -1 leaves it as it is. */
  readonly rewindTo: number;
  /** The offset at which mirroring starts after the local log has been truncated. */
  readonly copyFrom: number;
  /** Set if the local log must be emptied and mirrored from scratch: the reason, for the operator. */
  readonly whyWhole: string | undefined;
}

interface CourseDeps extends Pick<InjectableIoPorts, 'clock'> {
  readonly source: SourceCluster;
  /** Returns, per partition, the highest offset up to the wanted one to which the log can safely be truncated. */
  readonly reachable: (wanted: readonly number[]) => Promise<readonly number[]>;
}

export async function planPartitionRejoin(
  topic: RejoiningTopic,
  deps: CourseDeps,
): Promise<PartitionRejoinPlan[]> {
  const { cut, logs } = topic;
  const { starts, reasons } = await compareWithSource(topic, deps);
  const wanted = logs.map(({ partition, endOffset }) => {
    const end = reasons[partition] === undefined ? (cut.ends[partition] ?? 0) : 0;
    return end < endOffset ? end : -1;
  });
  const offsets = await deps.reachable(wanted);
  return logs.map(({ partition, startOffset, endOffset }) => {
    const rewindTo = offsets[partition] ?? -1;
    // Choose the reason to show if the whole log is discarded. If it had records below its last
    // stable offset when the clusters diverged, only compaction can force those out.
    const hasStablePart = (cut.stables[partition] ?? cut.ends[partition] ?? 0) > 0;
    const why = reasons[partition] ?? (hasStablePart ? WHY_WHOLE.compaction : undefined);
    const whyWhole = rewindTo === 0 && (cut.ends[partition] ?? 0) > 0 ? why : undefined;
    const copyFrom = Math.max(rewindTo < 0 ? endOffset : rewindTo, starts[partition] ?? 0);
    return { partition, startOffset, endOffset, rewindTo, copyFrom, whyWhole };
  });
}

/**
 * Returns warnings for a topic that is to become a mirror: which partitions must be copied from
 * scratch, and whether records that never reached the other cluster were already deleted here.
 */
export function mirrorRejoinWarnings(
  name: string,
  cut: MirrorDivergencePoint,
  course: readonly PartitionRejoinPlan[],
): string[] {
  const whole = course.filter(({ whyWhole }) => whyWhole !== undefined);
  const warnings = groupBy(whole, ({ whyWhole }) => whyWhole).flatMap(([why, all]) =>
    formatMessageWithNames(
      `topic "${name}" is emptied here and copied whole, because ${why}; partitions`,
      all.map(({ partition }) => String(partition)),
    ),
  );
  const deleted = sumOffsetRangeLengths(course, (log) => [
    cut.ends[log.partition] ?? 0,
    log.startOffset,
  ]);
  if (deleted > 0)
    warnings.push(
      `topic "${name}" had ${formatOffsetCount(deleted)} that the source lacks, but retention or a deletion has removed their records here: they cannot be saved`,
    );
  const torn = sumOffsetRangeLengths(course, ({ partition, startOffset }) => [
    cut.stables[partition] ?? Infinity,
    Math.min(cut.ends[partition] ?? 0, startOffset),
  ]);
  if (torn > 0)
    warnings.push(
      `topic "${name}" no longer has the first records of transactions that were open at the cut: they cannot be saved`,
    );
  return warnings;
}

/** Returns the total number of offsets in the items' ranges. */
export const sumOffsetRangeLengths = <Item>(
  items: readonly Item[],
  rangeOf: (item: Item, at: number) => readonly [start: number, end: number],
): number => items.map(rangeOf).reduce((sum, [start, end]) => sum + Math.max(end - start, 0), 0);

/** Returns the source's log start offsets, and for each partition any reason to copy it from scratch. */
async function compareWithSource(
  { name, cut, logs }: RejoiningTopic,
  { source, clock }: CourseDeps,
): Promise<{ starts: readonly number[]; reasons: (string | undefined)[] }> {
  const found = [...(await source.metadata([name])).topics.values()];
  // Do not fail on a topic that the source has deleted: that would block the other topics.
  if (found.every(({ error }) => error === 'UNKNOWN_TOPIC_OR_PARTITION'))
    return { starts: [], reasons: [] };
  const settings = topicSettings((await readSourceTopicSettings(source, found))(name).config);
  const starts = (await fetchSourceOffsets(source, found, 'earliest')).get(name) ?? [];
  // After `delete.retention.ms`, the source may drop tombstones that this cluster has not seen, so
  // their keys would never be deleted here. Copy from scratch if half of that time has passed since
  // the clusters diverged. The other half is left for catching up.
  if (isCompacted(settings) && clock.wallMs() - cut.timeMs > settings.deleteRetentionMs / 2)
    return { starts, reasons: logs.map(() => WHY_WHOLE.tombstones) };
  const expires = !isCompacted(settings) && settings.retentionMs >= 0;
  const expiredMs = Math.floor(clock.wallMs() - settings.retentionMs);
  const needed =
    expires && expiredMs > 0
      ? (await fetchSourceOffsets(source, found, expiredMs)).get(name)
      : starts;
  const reasons = logs.map(({ partition, startOffset }) => {
    const end = cut.ends[partition] ?? 0;
    if ((starts[partition] ?? 0) > end) return WHY_WHOLE.gap;
    return Math.min(startOffset, end) > (needed?.[partition] ?? 0) ? WHY_WHOLE.head : undefined;
  });
  return { starts, reasons };
}

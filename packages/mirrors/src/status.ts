/** Puts the status of a mirror together from the metadata and from what the brokers report. */
import { NO_BROKER } from '@relevo/base/ids';
import { hasNeverHadLeader } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import {
  mirrorCheckpointOf,
  isTopicStillMirrored,
  topicsOfMirror,
} from '@relevo/controller/parts/mirrors';
import type {
  MirrorCheckpoint,
  MirrorEntry,
  MirroredTopic,
} from '@relevo/controller/parts/mirrors';
import { appendRetryAdvice } from '@relevo/domain/transient-errors';
import type {
  MirrorStatus,
  MirroredPartitionStatus,
  MirroredTopicStatus,
  FailoverMoment,
  MirrorHandover,
} from '@relevo/rpc/gen/client/mirrors';
import type { MirrorProgress, PartitionProgress } from '@relevo/rpc/gen/cluster/mirror-peers';
import { abridgedList, formatMessageWithNames } from './copy-support.ts';
import { formatOffsetCount } from './leftovers.ts';
import { isTopicMirroringPaused, stoppedTopicAdvice } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import { decodeMirrorDefinition, redactedMirrorDefinition } from './mirror-definitions.ts';

export interface MirrorClusterProgress {
  readonly reports: readonly MirrorProgress[];
  /** Returns a partition's progress, or undefined if its leader has not reported. */
  readonly partitionAt: (topicId: string, partition: number) => PartitionProgress | undefined;
}

/**
 * Returns how many offsets a partition's copy is behind the source. It is -1 if either end is
 * unknown, or if the copy has passed the source's last known end.
 */
export function mirrorPartitionLag(
  { endOffset, sourceEndOffset }: Pick<PartitionProgress, 'endOffset' | 'sourceEndOffset'>,
  { startOffset }: MirrorCheckpoint,
): number {
  return endOffset < 0 ? -1 : Math.max(sourceEndOffset - Math.max(endOffset, startOffset), -1);
}

export function mirrorStatus(
  image: ClusterImage,
  mirror: MirrorEntry,
  link: MirrorLink,
  progress: MirrorClusterProgress,
): MirrorStatus {
  const { name, sourceClusterId } = mirror;
  const { reports } = progress;
  const countsOf = (kind: 'stranded' | 'waiting'): Map<string, number> =>
    new Map(reports.flatMap((one) => one[kind]).map(({ topic, count }) => [topic, count]));
  const [stranded, waiting] = [countsOf('stranded'), countsOf('waiting')];
  const topics = topicsOfMirror(image, name)
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map((one) => topicStatus(image, one, link, progress))
    .map((one) => ({
      ...one,
      lag: totalLag([one, { lag: waiting.get(one.name) ?? 0 }]),
      stranded: stranded.get(one.name) ?? 0,
    }));
  const open = topics.filter(({ state }) => state !== 'promoted' && state !== 'deleted');
  const outside = open.filter(({ failoverCut }) => failoverCut === undefined);
  const known = new Set(topics.map((one) => one.name));
  const newTopics = [...waiting].filter(([topic]) => !known.has(topic));
  const lag = totalLag([...open, ...newTopics.map(([, count]) => ({ lag: count }))]);
  const times = reports.map(({ timeLeftMs }) => timeLeftMs);
  let state = mirror.isPaused ? 'paused' : 'mirroring';
  if (open.some((one) => one.state === 'promoting')) state = 'promoting';
  else if (open.length === 0 && topics.some((one) => one.state === 'promoted')) state = 'promoted';
  return {
    name,
    sourceClusterId,
    state,
    lag,
    topics,
    moment: momentOf(image, link),
    definition: redactedMirrorDefinition(decodeMirrorDefinition(mirror)),
    problems: [
      ...reports.flatMap(({ problems }) => problems),
      ...[...stranded].map(
        ([topic, count]) =>
          `topic "${topic}" has ${formatOffsetCount(count)} at the source that the promotion left behind: stop its producers there, and write those records here`,
      ),
      ...abridgedList(reports.flatMap(({ strandedGroups }) => strandedGroups)),
    ],
    warnings: [
      ...reports.flatMap(({ warnings }) => warnings),
      // A group that still has members in the source cluster causes only a warning, because a
      // stopped consumer remains a member until its session times out.
      ...abridgedList(reports.flatMap(({ lingeringGroups }) => lingeringGroups)),
      ...formatMessageWithNames(
        'these topics are no longer selected, so a failover keeps their old copies, which do not fit its moment',
        open.map((one) => one.name).filter((topic) => !link.selectsTopic(topic)),
      ),
      ...formatMessageWithNames(
        'these topics are outside the moment, so a failover keeps their copies as they are, which may not fit the others',
        outside.length < open.length
          ? outside.map((one) => one.name).filter(link.selectsTopic)
          : [],
      ),
      ...formatMessageWithNames('the lag includes partitions that have no copy here yet, in', [
        ...waiting.keys(),
      ]),
    ],
    bytesPerSecond: reports.reduce((sum, one) => sum + one.bytesPerSecond, 0),
    timeLeftMs: lag < 0 || waiting.size > 0 || times.includes(-1) ? -1 : Math.max(0, ...times),
  };
}

function topicStatus(
  image: ClusterImage,
  entry: MirroredTopic,
  link: MirrorLink,
  { partitionAt }: MirrorClusterProgress,
): Omit<MirroredTopicStatus, 'stranded'> {
  const { topicId, name, phase } = entry;
  const topic = image.topicsById.get(topicId);
  if (topic === undefined)
    return {
      name,
      state: 'deleted',
      problem: '',
      lag: 0,
      partitions: [],
      handover: undefined,
      failoverCut: undefined,
    };
  const partitions = topic.partitions.flatMap((placement, partition) => {
    const checkpoint = mirrorCheckpointOf(image, topicId, partition);
    if (phase === 'promoted' && !checkpoint.isSealed) return [];
    const status = {
      partition,
      ...partitionStatus(image, entry, checkpoint, partitionAt(topicId, partition)),
    };
    const isOffline =
      placement.leader === NO_BROKER && !hasNeverHadLeader(placement) && phase !== 'promoted';
    return [
      isOffline
        ? {
            ...status,
            problem: appendRetryAdvice(`it has no leader here: ${whyNoLeader(placement)}`),
          }
        : status,
    ];
  });
  const stopped = partitions.find(({ isStopped }) => isStopped);
  const failing = stopped ?? partitions.find(({ problem }) => problem !== '');
  let state: string = phase === 'sealing' || phase === 'rewinding' ? 'promoting' : phase;
  if (phase === 'mirroring' && stopped) state = 'stopped';
  else if (phase === 'mirroring' && isTopicMirroringPaused(image, link, name)) state = 'paused';
  const problem = failing ? `partition ${failing.partition}: ${failing.problem}` : entry.problem;
  return {
    name,
    state,
    problem,
    lag: totalLag(partitions),
    partitions,
    handover: handoverOf(entry),
    failoverCut: failoverCutOf(entry, partitions),
  };
}

/** Returns the point in time to which a failover would roll the mirrored topics back, if there is one. */
function momentOf(
  image: ClusterImage,
  { name: mirror, selectsTopic }: MirrorLink,
): FailoverMoment | undefined {
  const { timeMs = -1 } = image.mirrorMoments.get(mirror) ?? {};
  const topics = topicsOfMirror(image, mirror).filter(
    (one) =>
      isTopicStillMirrored(one) && selectsTopic(one.name) && image.topicsById.has(one.topicId),
  );
  return timeMs < 0
    ? undefined
    : { timeMs, isExact: topics.every(({ moment }) => moment?.isReached) };
}

function handoverOf({ cut }: MirroredTopic): MirrorHandover | undefined {
  if (cut === undefined) return undefined;
  const { timeMs, isConsistent: isExact, savedRecords, notes } = cut;
  const savedTopic = savedRecords > 0 ? cut.savedTopic : '';
  return { moment: timeMs < 0 ? undefined : { timeMs, isExact }, savedTopic, savedRecords, notes };
}

/** Counts the offsets that a failover would cut from a topic: -1 if unknown, and undefined if it keeps all. */
function failoverCutOf(
  entry: MirroredTopic,
  partitions: readonly MirroredPartitionStatus[],
): number | undefined {
  const { moment } = entry;
  if (!isTopicStillMirrored(entry) || moment?.isReached !== true) return undefined;
  return totalLag(
    partitions.map(({ partition, startOffset, endOffset }) => ({
      lag:
        endOffset < 0
          ? -1
          : Math.max(endOffset - Math.max(moment.ends[partition] ?? 0, startOffset), 0),
    })),
  );
}

function partitionStatus(
  image: ClusterImage,
  entry: MirroredTopic,
  checkpoint: MirrorCheckpoint,
  progress: PartitionProgress | undefined,
): Omit<MirroredPartitionStatus, 'partition'> {
  const { skipped, aborted, stopReason, finalOffset } = checkpoint;
  const { startOffset, sourceEndOffset, sourceSeenMs } = progress ?? checkpoint;
  const isFinal = finalOffset >= 0;
  const endOffset = isFinal ? finalOffset : (progress?.endOffset ?? -1);
  const isStopped = stopReason !== '' && !isFinal;
  const failure = isFinal ? '' : (progress?.problem ?? '');
  return {
    startOffset,
    endOffset,
    sourceEndOffset,
    sourceSeenMs,
    skipped,
    aborted,
    isStopped,
    lag: mirrorPartitionLag({ endOffset, sourceEndOffset }, checkpoint),
    problem: isStopped ? stoppedTopicAdvice(image, entry, stopReason) : failure,
  };
}

const totalLag = (all: readonly { readonly lag: number }[]): number =>
  all.some(({ lag }) => lag < 0) ? -1 : all.reduce((sum, { lag }) => sum + lag, 0);

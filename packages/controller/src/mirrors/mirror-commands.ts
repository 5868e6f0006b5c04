/**
 * The controller's commands that change mirrors and mirrored topics. Each command is safe to retry.
 * `parts/mirrors.ts` describes the phases that a mirrored topic goes through.
 */
import { bytesEqual } from '@relevo/base/bytes';
import { checkedUuid } from '@relevo/base/checked-ids';
import { ApiError } from '@relevo/base/errors';
import { producerId } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { branchTimeline, firstTimeline } from '@relevo/domain/timeline';
import type { TopicTimeline } from '@relevo/domain/timeline';
import { atomicControllerDecisionOf } from '../commands.ts';
import type { ClusterDefaults, ControllerDecision, EmptyAnswer } from '../commands.ts';
import type { ClusterImage } from '../image.ts';
import type {
  AlterMirror,
  CommitMirrorCheckpoints,
  MirrorTopicRequest,
  MirroredTopicsDeletion,
  MirrorTransition,
  MirroredTopicTransition,
} from './mirror-changes.ts';
import {
  commitFailoverPoint,
  failoverTruncationOf,
  EMPTY_TOPIC_FAILOVER_POINT,
  NO_MIRROR_DIVERGENCE_POINT,
  markFailoverPointIncomplete,
  discardUnusedFailoverPoints,
} from './mirror-moments.ts';
import { MIRROR_COPIED_TOPIC_SETTINGS, mirrorNamed } from './mirror-rules.ts';
import {
  mirrorCheckpointOf,
  isTopicStillMirrored,
  unpromotedMirrorTopic,
  topicsOfMirror,
} from '../parts/mirrors.ts';
import type { MirrorEntry, MirrorPhase, MirroredTopic } from '../parts/mirrors.ts';
import { producerIdCounterOf } from '../cluster/producer-id-commands.ts';
import type { MetadataRecord } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';
import { mirrorTruncationRecordsOf } from './rewinds.ts';
import {
  decideAlterTopicConfig,
  decideCreatePartitions,
  decideCreateTopic,
  decideDeleteTopic,
} from '../topics/topic-commands.ts';
import type { LiveTopic } from '../metadata/topic-image.ts';
import { TOPIC_FROZEN_SETTING } from '../topics/topic-state.ts';
import { topicUndeleteRecords } from '../topics/undo-commands.ts';

const MIRRORS_MAX = 100;
/**
 * When a mirrored topic becomes writable, this cluster advances its producer id counter past the
 * ids in the copied records, so as not to issue them again. It never advances beyond this value, so
 * that a source cluster with huge ids cannot exhaust the counter.
 */
const PASSED_SERIAL_MAX = 2 ** 31;

const TRANSITIONS: Readonly<Record<string, Partial<Record<MirrorPhase, MirrorPhase>>>> = {
  promote: { mirroring: 'promoting' },
  cancel: { promoting: 'mirroring' },
  drain: { promoting: 'sealing' },
  failOver: {
    mirroring: 'sealing',
    promoting: 'sealing',
    rewinding: 'sealing',
    rejoining: 'sealing',
  },
  failOverToMoment: { mirroring: 'rewinding', promoting: 'rewinding' },
  rewound: { rewinding: 'sealing', rejoining: 'mirroring' },
};

const NEW_ENTRY = {
  kind: 'mirroredTopic',
  phase: 'mirroring',
  ends: [],
  problem: '',
  moment: undefined,
  cut: undefined,
  removed: false,
} as const;

export function decideAlterMirror(
  image: ClusterImage,
  command: AlterMirror,
  defaults: ClusterDefaults,
): ControllerDecision<EmptyAnswer> {
  const { name, basis, id, change } = command;
  const known = image.mirrors.get(name);
  const isRepeat = known
    ? known.changeId === id && id !== basis
    : change.case === 'removal' && change.value.removesMirror;
  if (isRepeat) return atomicControllerDecisionOf([]);
  if (basis === '' && change.case === 'update') {
    checkNewMirror(image, name);
    const state = { changeId: id, isClosed: false, removed: false };
    return atomicControllerDecisionOf([{ kind: 'mirrorEntry', name, ...state, ...change.value }]);
  }
  const mirror = { ...mirrorNamed(image, name), changeId: id };
  if (known?.changeId !== basis) {
    const message = `mirror "${name}" was changed meanwhile: look at its status, and try again`;
    throw new ApiError('POLICY_VIOLATION', message);
  }
  switch (change.case) {
    case 'update': {
      const isSame = bytesEqual(mirror.definition, change.value.definition);
      return atomicControllerDecisionOf([
        { ...mirror, ...change.value, isClosed: mirror.isClosed && isSame },
        ...(isSame ? [] : markFailoverPointIncomplete(image, name)),
      ]);
    }
    case 'moment':
      return atomicControllerDecisionOf(commitFailoverPoint(image, name, change.value));
    case 'follow':
      return atomicControllerDecisionOf(follow(image, command, change.value, defaults));
    case 'transition':
      return atomicControllerDecisionOf(transition(image, mirror, change.value));
    case 'removal':
      return atomicControllerDecisionOf([
        ...markFailoverPointIncomplete(image, name),
        ...removal(image, mirror, change.value, command),
      ]);
    case undefined:
      throw new ApiError('INVALID_REQUEST', 'the change of the mirror is missing');
  }
}

export function checkNewMirror({ mirrors }: ClusterImage, name: string): void {
  if (!/^\w[\w.-]{0,99}$/.test(name)) {
    const rule = 'use up to 100 letters, digits and "_", and after the first one also "." and "-"';
    throw new ApiError('INVALID_REQUEST', `the name of the mirror is not valid: ${rule}`);
  }
  if (mirrors.has(name))
    throw new ApiError(
      'POLICY_VIOLATION',
      `mirror "${name}" already exists: alter it, or use another name`,
    );
  if (mirrors.size >= MIRRORS_MAX)
    throw new ApiError(
      'POLICY_VIOLATION',
      `a cluster has at most ${MIRRORS_MAX} mirrors: delete one`,
    );
}

function follow(
  image: ClusterImage,
  { name: mirror, seed }: AlterMirror,
  wanted: MirrorTopicRequest,
  defaults: ClusterDefaults,
): readonly MetadataRecord[] {
  const { name, sourceTopicId, partitions, config, timeline } = wanted;
  const topicId = checkedUuid(wanted.topicId);
  const entry = topicsOfMirror(image, mirror).find((one) => one.name === name);
  if (entry === undefined) {
    const rest = { topicId, seed, assignment: [], validateOnly: false, internal: false };
    const wasEmpty = image.mirrorMoments.get(mirror)?.hasAllTopics === true;
    const moment = wasEmpty ? EMPTY_TOPIC_FAILOVER_POINT : undefined;
    return [
      ...decideCreateTopic(image, { kind: 'createTopic', ...wanted, ...rest }, defaults).records,
      { ...NEW_ENTRY, topicId, mirror, name, sourceTopicId, moment },
      ...putOn(topicId, timeline),
    ];
  }
  const topic = image.topicsById.get(entry.topicId);
  if (!topic || !isTopicStillMirrored(entry) || entry.sourceTopicId !== sourceTopicId) return [];
  // The commands that change settings and add partitions refuse mirrored topics. To use them here,
  // pass them a copy of the metadata in which no topic is marked as mirrored.
  const plain = { ...image, mirroredTopics: new Map() };
  const unset = MIRROR_COPIED_TOPIC_SETTINGS.filter((setting) => !config.has(setting));
  const settings = { kind: 'alterTopicConfig', topic: name, set: config, unset } as const;
  const growth = { kind: 'createPartitions', topic: name, partitions, seed } as const;
  return [
    // Keep the local topic's timeline (the id of its history) equal to the source topic's. Skip
    // topics that were mirrored before timelines existed: their consumers use the topic id instead.
    ...(topic.history.timeline && topic.history.timeline.id !== timeline?.id
      ? putOn(topic.id, timeline)
      : []),
    ...decideAlterTopicConfig(plain, settings, defaults).records,
    ...(partitions > topic.partitions.length
      ? decideCreatePartitions(plain, growth, defaults).records
      : []),
  ];
}

function transition(
  image: ClusterImage,
  mirror: MirrorEntry,
  { event, topics, problem, closes }: MirrorTransition,
): MetadataRecord[] {
  const changed = topics.flatMap((wanted): MetadataRecord[] => {
    const topicId = checkedUuid(wanted.topicId);
    const [entry, topic] = [image.mirroredTopics.get(topicId), image.topicsById.get(topicId)];
    if (event === 'rejoin') return topic ? rejoin(image, mirror.name, topic, wanted) : [];
    const phase = entry?.mirror === mirror.name ? TRANSITIONS[event]?.[entry.phase] : undefined;
    if (!entry || !phase) return [];
    const next = { ...entry, phase, problem, ends: wanted.ends, cut: wanted.cut };
    if (event === 'failOverToMoment') {
      const savedTopic = wanted.cut?.savedTopic ?? '';
      return [
        {
          ...next,
          cut: { ...failoverTruncationOf(image.mirrorMoments.get(mirror.name), entry), savedTopic },
        },
      ];
    }
    if (event !== 'rewound') return [next];
    if (topic === undefined) return [];
    const keepsMoment = phase === 'mirroring' && wanted.ends.every((end) => end < 0);
    return [
      { ...next, ends: [], moment: keepsMoment ? entry.moment : undefined },
      ...putOn(topicId, entry.cut?.timeline),
      ...mirrorTruncationRecordsOf(image, topic, wanted.ends),
    ];
  });
  if (event === 'rejoin') {
    // A mirror remembers the topics that were deleted locally, so as not to create them again. Drop
    // those entries when mirroring resumes after a failover, so that the topics are copied again.
    const forgotten = topicsOfMirror(image, mirror.name)
      .filter(({ name, phase }) => phase === 'promoted' && !image.topicsByName.has(name))
      .map((entry) => ({ ...entry, removed: true }));
    return [
      { ...mirror, isClosed: false },
      ...markFailoverPointIncomplete(image, mirror.name),
      ...forgotten,
      ...changed,
    ];
  }
  const isCancelled = event === 'cancel' && changed.length > 0;
  return [{ ...mirror, isClosed: closes || (mirror.isClosed && !isCancelled) }, ...changed];
}

/**
 * Reverses mirroring after a failover: the local topic becomes a read-only copy of the topic that
 * replaced it in the other cluster. Removes old mirror checkpoints, and starts new leader epochs.
 */
function rejoin(
  image: ClusterImage,
  mirror: string,
  topic: LiveTopic,
  { cut, sourceTopicId }: MirroredTopicTransition,
): MetadataRecord[] {
  const { id: topicId, name } = topic;
  if (unpromotedMirrorTopic(image, topicId) !== undefined) return [];
  const earlier = [...image.mirroredTopics.values()].filter(
    (one) => one.topicId === topicId || (one.mirror === mirror && one.name === name),
  );
  return [
    ...earlier.map((one) => ({ ...one, removed: true })),
    { ...NEW_ENTRY, phase: 'rejoining', topicId, mirror, name, sourceTopicId, cut },
    { kind: 'topicSetting', topicId, name: TOPIC_FROZEN_SETTING, value: undefined },
    ...topicUndeleteRecords(topic, name),
  ];
}

const putOn = (topicId: Uuid, timeline: TopicTimeline | undefined): MetadataRecord[] =>
  timeline ? [{ kind: 'topicTimeline', topicId, timeline }] : [];

function removal(
  image: ClusterImage,
  mirror: MirrorEntry,
  { topicIds, removesMirror }: MirroredTopicsDeletion,
  { hideAtMs }: AlterMirror,
): MetadataRecord[] {
  const named = new Set(topicIds);
  const records = topicsOfMirror(image, mirror.name).flatMap((entry): MetadataRecord[] => {
    const { topicId, name, phase } = entry;
    if (!removesMirror && !named.has(topicId)) return [];
    if (phase === 'promoted' || !image.storedTopics.has(topicId))
      return [{ ...entry, removed: true }];
    const detached: MirroredTopic = {
      ...entry,
      mirror: '',
      phase: 'sealing',
      moment: undefined,
      cut: phase === 'sealing' ? entry.cut : undefined,
    };
    if (!image.topicsById.has(topicId)) return [detached];
    if (!named.has(topicId) || !isTopicStillMirrored(entry)) {
      throw new ApiError(
        'POLICY_VIOLATION',
        `topic "${name}" of mirror "${mirror.name}" is not promoted: keep it with "relevo mirror promote ${mirror.name}" or ` +
          `"relevo mirror failover ${mirror.name}", or delete it with --delete-topics`,
      );
    }
    const hiding = hideAtMs !== undefined && { hideAtMs };
    return [
      detached,
      ...decideDeleteTopic(image, { kind: 'deleteTopic', name, ...hiding }).records,
    ];
  });
  return [...records, { ...mirror, isClosed: false, removed: removesMirror }];
}

export function decideCommitMirrorCheckpoints(
  image: ClusterImage,
  { proposals }: CommitMirrorCheckpoints,
): ControllerDecision<EmptyAnswer> {
  const records: MetadataRecord[] = [];
  const sealed = new Map<Uuid, string>();
  let next: number = image.nextProducerId;
  for (const { partition, leaderEpoch, checkpoint, lastProducerId, ...rest } of proposals) {
    const topicId = checkedUuid(rest.topicId);
    const isCurrent =
      image.mirroredTopics.has(topicId) &&
      image.topicsById.get(topicId)?.partitions[partition]?.leaderEpoch === leaderEpoch &&
      checkpoint?.version === mirrorCheckpointOf(image, topicId, partition).version + 1;
    if (!isCurrent) continue;
    records.push({ kind: 'mirroredPartition', topicId, partition, checkpoint });
    if (!checkpoint.isSealed) continue;
    sealed.set(topicId, rest.timelineId);
    const serial = producerIdCounterOf(lastProducerId);
    if (serial < PASSED_SERIAL_MAX) next = Math.max(next, serial + 1);
  }
  if (next > image.nextProducerId) records.push({ kind: 'producerIds', next: producerId(next) });
  const after = replayMetadataRecords(image, records, image).image;
  return atomicControllerDecisionOf([
    ...records,
    ...[...sealed].flatMap(([topicId, timelineId]) => promotion(after, topicId, timelineId)),
    ...(sealed.size > 0 ? discardUnusedFailoverPoints(after) : []),
  ]);
}

/**
 * Returns the metadata records that make a mirrored topic writable, once copying has ended in all
 * its partitions. They start new leader epochs, so that a leader can tell copied batches from new
 * ones. Otherwise it could drop a new batch as a duplicate of a copied batch.
 */
function promotion(image: ClusterImage, topicId: Uuid, timelineId: string): MetadataRecord[] {
  const [entry, topic] = [image.mirroredTopics.get(topicId), image.topicsById.get(topicId)];
  if (entry?.phase !== 'sealing' || topic === undefined) return [];
  if (topic.partitions.some((_, number) => !mirrorCheckpointOf(image, topicId, number).isSealed))
    return [];
  return [
    { ...entry, phase: 'promoted', moment: undefined, removed: entry.mirror === '' },
    ...(timelineId === '' ? [] : putOn(topicId, nextTimeline(image, entry, topic, timelineId))),
    ...topicUndeleteRecords(topic, topic.name),
  ];
}

function nextTimeline(
  image: ClusterImage,
  { sourceTopicId, cut = NO_MIRROR_DIVERGENCE_POINT }: MirroredTopic,
  topic: LiveTopic,
  id: string,
): TopicTimeline {
  const checkpoints = topic.partitions.map((_, number) =>
    mirrorCheckpointOf(image, topic.id, number),
  );
  const fork = {
    ...cut,
    ends: checkpoints.map(({ finalOffset }) => finalOffset),
    stables: checkpoints.map(({ finalOffset, aborted }) =>
      Math.min(finalOffset, ...aborted.map(({ firstOffset }) => firstOffset)),
    ),
  };
  // A topic's new timeline (history id) lists its ancestors, so that consumers can recognize the
  // one that they were reading. If the topic was mirrored before timelines existed, its consumers
  // know only the source's topic id or the local one, so list both as ancestors.
  const parent =
    topic.history.timeline ?? branchTimeline(firstTimeline(sourceTopicId), topic.id, fork);
  return branchTimeline(parent, id, fork);
}

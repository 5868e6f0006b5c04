/** Shows the archive and its restore points as text. */
import type {
  ArchiveStatus,
  ClusterFolder,
  ListedPoints,
  ReleasedFolder,
  RemoteOnlyRecords,
  RestoredCluster,
  RestorePoint,
  TopicRestorePlan,
} from '@relevo/client';
import { formatTable } from '../cli-output.ts';
import { aclRulesTable } from '../security/rules-table.ts';
import type { TerminalStyle } from '../style.ts';
import { isoTime } from '../time.ts';
import { bytesText, durationText, formatCountWithNoun } from '../units.ts';

type TopicArchive = ArchiveStatus['topics'][number];

export function backupStatusText(
  status: ArchiveStatus,
  nowMs: number,
  style: TerminalStyle,
): string {
  const { store, generation, restoredFrom, topics, problems } = status;
  const problemLines = problems.map((problem) => `${style.red('problem')}: ${problem}`).join('\n');
  if (store === '')
    return paragraphs(
      'this cluster has no store: it needs archive.store on all nodes',
      problemLines,
    );
  const summary =
    store === '(hidden)'
      ? ['the store and its points are hidden: they need the right "describe" on the cluster']
      : [
          `store:   ${store} (${generation === '' ? 'not reached yet' : `folder ${generation}`})`,
          `points:  ${backupScheduleText(status, nowMs)}`,
          `bytes:   ${backupSizesText(topics)}; points also hold newer records`,
          ...(restoredFrom === '' ? [] : [`origin:  restored from point ${restoredFrom}`]),
        ];
  const rows = topics.map((topic) => [
    topic.topic,
    ...[topic.localBytes, topic.remoteBytes, topic.uploadLagBytes].map(bytesText),
    topicNotes(topic, nowMs).join(', '),
  ]);
  return paragraphs(
    summary.join('\n'),
    rows.length > 0 && formatTable(['topic', 'local', 'remote', 'upload lag', ''], rows, style),
    problemLines,
  );
}

export function backupScheduleText(
  { points, lastPointMs, pointIntervalMs }: ArchiveStatus,
  nowMs: number,
): string {
  const kept =
    lastPointMs === 0
      ? `no ${points > 0 ? 'whole ' : ''}restore point yet`
      : `${formatCountWithNoun(points, 'restore point')}, the last ${durationText(Math.max(0, nowMs - lastPointMs))} ago`;
  return `${kept}; made ${pointIntervalMs === 0 ? 'only on request' : `every ${durationText(pointIntervalMs)}`}`;
}

export function backupSizesText(topics: readonly TopicArchive[]): string {
  const sum = (field: 'localBytes' | 'remoteBytes' | 'uploadLagBytes'): string =>
    bytesText(topics.reduce((total, topic) => total + topic[field], 0));
  return `${sum('localBytes')} local, ${sum('remoteBytes')} remote, ${sum('uploadLagBytes')} upload lag`;
}

/** Returns the archive paragraph of `topic describe`. It is empty if the cluster has no object store. */
export const topicArchiveText = (topic: TopicArchive | undefined): string =>
  topic
    ? `\n\narchive: ${[backupSizesText([topic]), ...topicNotes(topic, Date.now())].join('; ')}`
    : '';

const topicNotes = (topic: TopicArchive, nowMs: number): string[] => [
  ...(topic.isTiered ? ['tiered'] : []),
  ...(topic.restoringPartitions > 0
    ? [`loading ${formatCountWithNoun(topic.restoringPartitions, 'partition')}`]
    : []),
  ...(topic.retentionPausedUntilMs > nowMs
    ? [`retention paused until ${isoTime(topic.retentionPausedUntilMs)}`]
    : []),
];

function partialNote(stale: readonly string[]): string {
  const more = stale.length > 3 ? ` and ${stale.length - 3} more` : '';
  return stale.length > 0 ? `partial: no leader for ${stale.slice(0, 3).join(', ')}${more}` : '';
}

export const restorePointText = ({
  id,
  topics,
  partitions,
  bytes,
  stalePartitions,
}: RestorePoint): string =>
  `point ${id} (${formatCountWithNoun(topics, 'topic')}, ${formatCountWithNoun(partitions, 'partition')}, ${bytesText(bytes)}) ${partialNote(stalePartitions)}`.trimEnd();

export function restorePointsText(
  { points, generation }: ListedPoints,
  style: TerminalStyle,
): string {
  if (points.length === 0) return 'no restore points yet; make one with: relevo backup create';
  const rows = points.map((point) => [
    point.id,
    isoTime(point.timeMs),
    point.generation === generation ? 'this one' : `${point.clusterId} (${point.generation})`,
    point.topics,
    bytesText(point.bytes),
    [
      point.isDisputed && `disputed, made by ${point.madeBy || 'an earlier version'}`,
      point.isRequested && 'requested',
      point.isEncrypted && 'metadata encrypted',
      partialNote(point.stalePartitions),
    ]
      .filter(Boolean)
      .join(', '),
  ]);
  return formatTable(['point', 'time', 'cluster', 'topics', 'size', ''], rows, style);
}

export function restoredClusterText(restored: RestoredCluster, style: TerminalStyle): string {
  const { topics, users, roles, acls, warnings } = restored;
  const rows = topics.map((topic) => [
    topic.topic,
    topic.partitions,
    topic.replicationFactor,
    bytesText(topic.bytes),
  ]);
  return paragraphs(
    rows.length > 0 && formatTable(['topic', 'partitions', 'replicas', 'size'], rows, style),
    users.length === 0
      ? 'users: none'
      : `users, with the passwords that they had then: ${users.join(', ')}`,
    roles.length > 0 &&
      formatTable(
        ['role', 'member'],
        roles.map(({ role, user }) => [role, user]),
        style,
      ),
    acls.length === 0 ? 'rights: none' : aclRulesTable(acls, style),
    warnings.map((warning) => `${style.yellow('warning')}: ${warning}`).join('\n'),
  );
}

export function loadedText({ point }: RestoredCluster, { topics }: ArchiveStatus): string {
  const loading = topics.reduce((sum, topic) => sum + topic.restoringPartitions, 0);
  return loading === 0
    ? `all of point ${point.id} is loaded`
    : `still loading ${formatCountWithNoun(loading, 'partition')} of point ${point.id}`;
}

export function topicRestorePlanText(
  { point, startOffsets, endOffsets, readers }: TopicRestorePlan,
  style: TerminalStyle,
): string {
  const rows = readers.flatMap(({ name, isQueue, offsets }) => {
    const reader = [name, isQueue ? 'queue' : 'group'];
    if (name === '(hidden)') return [[name]];
    if (offsets.length === 0) return [[...reader, '', 'none yet']];
    return offsets.map((offset, partition) => {
      const [start = 0, end = 0] = [startOffsets[partition], endOffsets[partition]];
      return offset < 0
        ? [...reader, partition, 'none yet', start, end]
        : [...reader, partition, offset, start, end, Math.max(0, end - Math.max(start, offset))];
    });
  });
  const heads = ['reader', 'type', 'partition', 'offset', 'start', 'end', 'lag'];
  return `at point ${point}:\n${formatTable(heads, rows, style)}`;
}

export function remoteOnlyRecordLossesText(
  losses: readonly RemoteOnlyRecords[],
  style: TerminalStyle,
): string {
  const rows = losses.map(({ topic, partition, startOffset, endOffset }) => {
    if (endOffset < 0) return [topic, partition, `from ${startOffset}`, 'unknown'];
    const lost = endOffset > startOffset ? `${startOffset} to ${endOffset - 1}` : 'none yet';
    return [topic, partition, lost, Math.max(startOffset, endOffset)];
  });
  return formatTable(
    ['topic', 'partition', 'offsets only in the store', 'the disks begin at'],
    rows,
    style,
  );
}

export function clusterFoldersText(
  folders: readonly ClusterFolder[],
  nowMs: number,
  style: TerminalStyle,
): string {
  const age = (timeMs: number): string => durationText(Math.max(0, nowMs - timeMs));
  const rows = folders.map((folder) => [
    folder.generation,
    folder.clusterId,
    folder.state,
    folder.lastSeenMs > 0 ? `${age(folder.lastSeenMs)} ago` : '',
    folder.points,
    bytesText(folder.bytes),
  ]);
  const pins = folders.flatMap((folder) =>
    folder.pins.map(({ id, generation, timeMs, bytes }) => [
      folder.generation,
      id,
      generation,
      age(timeMs),
      bytesText(bytes),
    ]),
  );
  return paragraphs(
    formatTable(['folder', 'cluster', 'state', 'last seen', 'points', 'size'], rows, style),
    pins.length > 0 &&
      formatTable(['pin of', 'keeps point', 'in folder', 'age', 'size'], pins, style),
  );
}

export const clusterBackupsDeletionText = (
  { folder, topics, warnings, executed }: ReleasedFolder & { readonly executed: boolean },
  nowMs: number,
  style: TerminalStyle,
): string =>
  paragraphs(
    clusterFoldersText([folder], nowMs, style),
    topics.length > 0 && `if that cluster runs again, it may lack records of: ${topics.join(', ')}`,
    warnings.map((warning) => `${style.yellow('warning')}: ${warning}`).join('\n'),
    `${executed ? 'released' : 'would release'} folder ${folder.generation}, with ${formatCountWithNoun(folder.points, 'restore point')} and ${formatCountWithNoun(folder.pins.length, 'pin')}`,
  );

const paragraphs = (...parts: readonly (string | false)[]): string =>
  parts.filter(Boolean).join('\n\n');

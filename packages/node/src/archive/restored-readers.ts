/**
 * Puts the groups and queues of a restored topic back where a restore point has them. The point has
 * the coordinators' logs, which are replayed and imported like those of a mirror's source. So
 * offsets keep their metadata, and queues their finished, failed and delayed jobs.
 *
 * The topic is hidden, like a deleted one, until the import is complete. So no member can start
 * anywhere else, and an interrupted restore leaves no topic without its positions.
 */
import { partitionBackupsOf } from '@relevo/archive/backups';
import { undefinedIfObjectLost } from '@relevo/archive/archive-object-store-client';
import type { RestorePointHead } from '@relevo/archive/restore-point-catalog';
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { shellOption } from '@relevo/base/shell-words';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import {
  mirroredEntriesOfType,
  unpackMirroredStateEntry,
} from '@relevo/coordination/carried/entries';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { MirroredStateBuilder } from '@relevo/coordination/carried/mirrored-state-builder';
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import {
  byGroup,
  queueEntries,
  sendMirroredStateToCoordinators,
} from '@relevo/mirrors/state/adoptions';
import { stateScope } from '@relevo/rpc/gen/cluster/mirror-state';
import { retryWhile } from '../coordinators/retries.ts';
import type { ArchiveDeps } from './archive-deps.ts';
import {
  imageAtRestorePoint,
  replayCoordinatorBackup,
  restorePointsWithTopic,
} from './stored-points.ts';

const IMPORT_RETRY_MS = 15_000;

/** A topic in a restore point. */
export interface PointTopic {
  readonly head: RestorePointHead;
  /** The cluster's metadata at the point. */
  readonly source: ClusterImage;
  readonly topic: LiveTopic;
}

/** Where a restore point has the groups and queues of one topic. */
interface Positions {
  /** The first and the end offset of each partition. */
  readonly starts: readonly number[];
  readonly ends: readonly number[];
  readonly entries: readonly MirroredStateEntry[];
}

/** A group or queue in the preview of a restore. `PointReader` in backups.proto describes the fields. */
export interface PointReader {
  readonly name: string;
  readonly isQueue: boolean;
  readonly offsets: readonly number[];
}

export async function pointTopic(
  deps: ArchiveDeps,
  head: RestorePointHead,
  topicId: string,
): Promise<PointTopic> {
  const source = await imageAtRestorePoint(deps, head);
  const topic = defined(source.topicsById.get(uuid(topicId)), 'a topic of a point');
  return { head, source, topic };
}

/** Returns the positions that a restore is to bring back, if any. Throws if the operator has yet to choose. */
export async function chosenPositions(
  deps: ArchiveDeps,
  {
    newName,
    groups,
    acceptLoss,
  }: { readonly newName: string; readonly groups: string; readonly acceptLoss: boolean },
  found: PointTopic,
): Promise<Positions | undefined> {
  if (groups === 'none' || newName !== found.topic.name) return undefined;
  const positions = await positionsAt(deps, found);
  const command = `relevo backup restore ${found.head.point.id} ${shellOption('topic', newName)}${acceptLoss ? ' --accept-loss' : ''}`;
  const anew = `to let each start where its "from" says, which skips or repeats records: ${command} --groups none`;
  if (groups !== 'point' && (await readersAt(deps, found, positions)).length > 0) {
    const message = `nothing was restored, because groups or queues read "${newName}": choose where they go on, with the option "groups". To put them back to the point, so that they repeat what they have done since: ${command} --groups point; ${anew}`;
    throw new ApiError('POLICY_VIOLATION', message);
  }
  if (positions.entries.length === 0) return undefined;
  if (finalizedFeatureLevel(deps.image().features, METADATA_VERSION) >= KEPT_WORK_LEVEL)
    return positions;
  const message = `putting groups and queues back needs ${METADATA_VERSION} ${KEPT_WORK_LEVEL}: upgrade all nodes first; or, ${anew}`;
  throw new ApiError('UNSUPPORTED_VERSION', message);
}

export async function positionsAt(
  deps: ArchiveDeps,
  { head, source, topic }: PointTopic,
): Promise<Positions> {
  const state = new MirroredStateBuilder(() => true);
  const starts = topic.partitions.map(() => 0);
  const ends = [...starts];
  for (const backup of await partitionBackupsOf(deps.objects, head)) {
    if (backup.topicId === topic.id) {
      starts[backup.partition] = backup.startOffset;
      ends[backup.partition] = backup.endOffset;
    }
    const name = source.topicsById.get(uuid(backup.topicId))?.name ?? '';
    if (![GROUPS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC].includes(name)) continue;
    const reader = defined(state.readerOf(name, backup.partition), `the reader of ${name}`);
    await replayCoordinatorBackup(deps, backup, reader);
  }
  state.finishCommits();
  const rows = new Map(state.changes([topic], new Map()));
  const entries = [...rows.values()].flatMap((row) => (row ? unpackMirroredStateEntry(row) : []));
  return { starts, ends, entries };
}

/**
 * Lists the groups and queues of a topic at a point. Those that only the topic's last point has are
 * listed without offsets, because a restore makes them start anew.
 */
export async function readersAt(
  deps: ArchiveDeps,
  { head, topic }: PointTopic,
  { ends, entries }: Positions,
): Promise<PointReader[]> {
  let later: Positions | undefined;
  for await (const last of restorePointsWithTopic(deps, topic.name, { skipsDamaged: true })) {
    if (last.topicId !== topic.id) continue;
    if (last.head.point.id !== head.point.id)
      later = await undefinedIfObjectLost(
        pointTopic(deps, last.head, topic.id).then((one) => positionsAt(deps, one)),
      );
    break;
  }
  const readers = new Map<string, PointReader & { offsets: number[] }>();
  for (const entry of mirroredEntriesOfType(entries, 'offset', 'queue')) {
    const { group, type, partition } = entry;
    const offsets = readers.get(group)?.offsets ?? ends.map(() => -1);
    offsets[partition] = type === 'queue' ? entry.window.startOffset : entry.offset;
    readers.set(group, { name: group, isQueue: type === 'queue', offsets });
  }
  for (const { group, type } of mirroredEntriesOfType(later?.entries ?? [], 'offset', 'queue'))
    if (!readers.has(group))
      readers.set(group, { name: group, isQueue: type === 'queue', offsets: [] });
  return [...readers.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/** Imports `positions` for the hidden topic `topicId`, and then shows it under `name`. It is safe to repeat. */
export async function revealWithPositions(
  deps: ArchiveDeps,
  { topicId, name }: { readonly topicId: Uuid; readonly name: string },
  { ends, entries }: Positions,
): Promise<void> {
  const { clock, controller, image } = deps;
  const endMs = clock.monotonicMs() + IMPORT_RETRY_MS;
  const localState = {
    // The point is of this cluster, so the internal topics that it has positions in exist.
    create: (): Promise<void> => Promise.resolve(),
    retry: <Result>(call: () => Promise<Result>): Promise<Result> =>
      retryWhile(deps, () => clock.monotonicMs() < endMs, call),
  };
  const scope = stateScope({ phase: 'restoring', topics: [{ topicId, starts: [], ends }] });
  const moved = entries.map((entry) => ('topicId' in entry ? { ...entry, topicId } : entry));
  const parts = [
    [SHARE_STATE_TOPIC, queueEntries(moved)],
    [GROUPS_TOPIC, mirroredEntriesOfType(moved, 'offset', 'queue')],
  ] as const;
  for (const [topic, part] of parts.filter(([, { length }]) => length > 0))
    await sendMirroredStateToCoordinators(
      { ...deps, localState },
      scope,
      topic,
      [...part],
      byGroup,
    );
  const deletedMs = image().hiddenTopics.get(topicId)?.deletion.deletedMs ?? 0;
  await controller.execute({ kind: 'restoreTopic', topicId, deletedMs, name });
}

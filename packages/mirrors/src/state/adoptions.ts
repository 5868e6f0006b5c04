/** Both ends of the RPC that imports a source's group, queue and session state into local coordinators. */
import { ApiError } from '@relevo/base/errors';
import { uuid, uuidFromBytes } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts, RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import {
  mirroredEntriesOfType,
  unpackMirroredStateEntry,
} from '@relevo/coordination/carried/entries';
import type {
  MirroredTopicInStateImport,
  MirroredStateImport,
  MirroredStateEntry,
} from '@relevo/coordination/carried/entries';
import { packMqttStateRow } from '@relevo/coordination/mqtt/table';
import type { ShareCoordinatorCalls } from '@relevo/coordination/shares/share-calls';
import { coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import { StatePeersService as methods } from '@relevo/rpc/gen/cluster/mirror-state';
import type { StateChunk, StateFinding, StateScope } from '@relevo/rpc/gen/cluster/mirror-state';
import type { BrokerCalls, MetadataCatchUpWaiter } from '../broker-services.ts';
import { groupBy } from '../copy-support.ts';
import { createIncludeExcludeMatcher } from '../mirror-link.ts';
import { sourceTopicKey } from './inexact-state.ts';

const CHUNK_BYTES = 512 * 1024;
const CHUNK_DEADLINE_MS = 10_000;
const FINDINGS_MAX = 10_000;
const PHASES = ['mirroring', 'promoting', 'rewinding', 'rejoining', 'restoring'] as const;

/** Access to this broker's coordinators. An internal topic name, like `__consumer_offsets`, selects the kind. */
export interface LocalCoordinators {
  /** Resolves when the pending writes of this broker's coordinators are committed. */
  readonly flush: () => Promise<void>;
  /** Creates the internal topic unless it exists. */
  readonly create: (topic: string) => Promise<void>;
  /** Imports mirrored state into a local coordinator. `check` runs before each write, and throws to abort. */
  readonly adopt: (
    topic: string,
    partition: number,
    adoption: MirroredStateImport,
    check: () => void,
  ) => Promise<void>;
  /** Lists a share coordinator's stores of delayed jobs, each with its id, group and topic. */
  readonly stores: (partition: number) => Promise<ShareCoordinatorCalls['stores'][1]>;
  /** The ids of the topics in which a queue has state. */
  readonly topicsOfQueue: (group: string) => Promise<readonly string[]>;
  /** Whether a share group with these settings would stall here, as it may not write to its dead-letter topic. */
  readonly wouldWait: (settings: MirroredStateEntry<'settings'>) => boolean;
  /** Replaces the settings of a queue. */
  readonly configure: (
    settings: MirroredStateEntry<'settings'>,
    check: () => void,
  ) => Promise<void>;
  /** Retries `call` for a few seconds after transient errors, such as a change of coordinator. */
  readonly retry: <Result>(call: () => Promise<Result>) => Promise<Result>;
}

export interface MirroredStateDistributionDeps extends Pick<InjectableIoPorts, 'random' | 'clock'> {
  readonly image: () => ClusterImage;
  readonly freshness: MetadataCatchUpWaiter;
  readonly brokerCalls: BrokerCalls;
  readonly localState: LocalCoordinators;
}

type SenderDeps = Pick<MirroredStateDistributionDeps, 'image' | 'random' | 'brokerCalls'> & {
  readonly localState: Pick<LocalCoordinators, 'create' | 'retry'>;
};

export const byGroup = ({ group }: { readonly group: string }, partitions: number): number =>
  coordinatorPartitionOfGroup(group, partitions);

/** Returns the entries for the share coordinators: the queues, and then their delayed jobs and results. */
export function queueEntries(
  entries: readonly MirroredStateEntry[],
): (MirroredStateEntry & { readonly group: string })[] {
  const queues = mirroredEntriesOfType(entries, 'queue');
  const owners = new Map(queues.map(({ store, group }) => [store?.storeId, group]));
  const jobs = mirroredEntriesOfType(entries, 'page', 'note').flatMap((entry) => {
    const group = owners.get(entry.storeId);
    return group === undefined ? [] : { ...entry, group };
  });
  return [...queues, ...jobs];
}

/**
 * Distributes mirrored entries among the coordinators of the internal topic `topic`, as
 * `partitionOf` says. Every coordinator is called, even if there are no entries for it.
 */
export async function sendMirroredStateToCoordinators<One extends MirroredStateEntry>(
  { image, random, brokerCalls, localState }: SenderDeps,
  scope: StateScope,
  topic: string,
  entries: readonly One[],
  partitionOf: (entry: One, partitions: number) => number,
): Promise<StateFinding[]> {
  if (entries.length > 0) await localState.create(topic);
  const shards = image().topicsByName.get(topic)?.partitions ?? [];
  const parts = new Map(groupBy(entries, (entry) => partitionOf(entry, shards.length)));
  const send = async (partition: number): Promise<readonly StateFinding[]> => {
    const leader = image().topicsByName.get(topic)?.partitions[partition]?.leader;
    if (leader === undefined || leader < 0)
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', `${topic}-${partition} has no leader`);
    const head = { id: uuidFromBytes(random.bytes(16)), topic, partition, scope };
    const rest = parts.get(partition)?.toReversed() ?? [];
    for (let index = 0; ; index++) {
      const packed: Uint8Array[] = [];
      for (let size = 0, entry; size < CHUNK_BYTES && (entry = rest.pop());) {
        const bytes = packMqttStateRow(entry);
        packed.push(bytes);
        size += bytes.length;
      }
      const chunk = { ...head, index, isLast: rest.length === 0, entries: packed };
      const deadlineMs = CHUNK_DEADLINE_MS * (chunk.isLast ? index + 1 : 1);
      const { findings } = await brokerCalls.call(leader, methods.adoptState, chunk, deadlineMs);
      if (chunk.isLast) return findings;
    }
  };
  return (await Promise.all(shards.map((_, at) => localState.retry(() => send(at))))).flat();
}

export function importMirroredStateRpcRoute(deps: MirroredStateDistributionDeps): RpcRoute {
  /** The unfinished imports of mirrored state, by target coordinator, with the chunks received so far. */
  const transfers = new Map<string, { id: string; chunks: MirroredStateEntry[][] }>();
  return createRpcRoute(methods.adoptState, async (chunk) => {
    const { id, index, isLast, scope } = chunk;
    const key = `${chunk.topic} ${chunk.partition} ${scope?.phase} ${scope?.mirror}`;
    const transfer = index === 0 ? { id, chunks: [] } : transfers.get(key);
    if (transfer?.id !== id || transfer.chunks.length !== index)
      throw new ApiError('NOT_COORDINATOR', 'another transfer of the state has begun');
    transfer.chunks.push(chunk.entries.map(unpackMirroredStateEntry));
    if (isLast) transfers.delete(key);
    else transfers.set(key, transfer);
    return { findings: isLast ? await adoptHere(deps, chunk, transfer.chunks.flat()) : [] };
  });
}

/** Throws if the mirror or its topics have changed state since this import began, which makes it outdated. */
export function checkStateImportIsCurrent(
  image: ClusterImage,
  { mirror, changeId, phase, topics }: StateScope,
): void {
  if (phase === 'restoring') {
    if (topics.every(({ topicId }) => image.hiddenTopics.has(uuid(topicId)))) return;
    throw new ApiError('POLICY_VIOLATION', 'the restore was interrupted: repeat it');
  }
  const isCurrent =
    image.mirrors.get(mirror)?.changeId === changeId &&
    topics.every(({ topicId }) => image.mirroredTopics.get(uuid(topicId))?.phase === phase);
  if (!isCurrent)
    throw new ApiError('POLICY_VIOLATION', `mirror "${mirror}" has changed meanwhile`);
}

async function adoptHere(
  { image, freshness, clock, localState }: MirroredStateDistributionDeps,
  { topic, partition, scope }: StateChunk,
  entries: readonly MirroredStateEntry[],
): Promise<StateFinding[]> {
  const phase = PHASES.find((one) => one === scope?.phase);
  if (!scope || !phase)
    throw new ApiError('INVALID_REQUEST', `no state is adopted in phase "${scope?.phase}"`);
  await freshness.untilCurrent();
  const findings = new Map<string, StateFinding>();
  const adoption: MirroredStateImport = {
    ...(phase === 'restoring' ? restoredTopicsOf : topicsOf)(image(), scope),
    phase,
    entries,
    sparesTransactions: scope.sparesTransactions,
    wallMs: clock.wallMs(),
    selectsGroup: createIncludeExcludeMatcher(
      scope.groups.length === 0 ? ['*'] : scope.groups,
      scope.excludedGroups,
    ),
    isOwnTopic: (id) =>
      image().topicsById.has(uuid(id)) &&
      image().mirroredTopics.get(uuid(id))?.mirror !== scope.mirror,
    note: (text, subject) => {
      if (findings.size < FINDINGS_MAX) findings.set(`${text} ${subject}`, { text, subject });
    },
  };
  await localState.adopt(topic, partition, adoption, () =>
    checkStateImportIsCurrent(image(), scope),
  );
  return [...findings.values()];
}

function restoredTopicsOf(
  { hiddenTopics }: ClusterImage,
  scope: StateScope,
): Pick<MirroredStateImport, 'topics' | 'copies'> {
  const topics = new Map<string, MirroredTopicInStateImport>();
  for (const { topicId, ends } of scope.topics) {
    const topic = hiddenTopics.get(uuid(topicId));
    if (topic === undefined) continue;
    topics.set(topicId, {
      topicId,
      name: topic.deletion.name,
      storageName: topic.storageName,
      partitionCount: topic.partitions.length,
      isPromoted: false,
      startOf: () => 0,
      endOf: (partition) => ends[partition] ?? 0,
    });
  }
  return { topics, copies: topics };
}

function topicsOf(
  image: ClusterImage,
  scope: StateScope,
): Pick<MirroredStateImport, 'topics' | 'copies'> {
  const [topics, copies] = [
    new Map<string, MirroredTopicInStateImport>(),
    new Map<string, MirroredTopicInStateImport>(),
  ];
  const bounds = new Map(scope.topics.map((one) => [one.topicId, one]));
  for (const { topicId, sourceTopicId, name, phase, cut } of topicsOfMirror(image, scope.mirror)) {
    const topic = image.topicsById.get(topicId);
    if (topic === undefined) continue;
    // A promoted (no longer mirrored) topic has the source's records only below the offsets
    // `cut.ends`. Later records were produced in this cluster.
    const { starts = [], ends = (phase === 'promoted' && cut?.ends) || [] } =
      bounds.get(topicId) ?? {};
    const adopted: MirroredTopicInStateImport = {
      topicId,
      name: topic.name,
      storageName: topic.storageName,
      partitionCount: topic.partitions.length,
      isPromoted: phase === 'promoted',
      startOf: (partition) => starts[partition] ?? 0,
      endOf: (partition) => (ends.length === 0 ? Infinity : (ends[partition] ?? 0)),
    };
    copies.set(sourceTopicKey(name, sourceTopicId), adopted);
    if (bounds.has(topicId)) topics.set(topicId, adopted);
  }
  return { topics, copies };
}

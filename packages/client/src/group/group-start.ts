/**
 * The start of a group. A partition's first owner looks up where `from` is, and commits that offset
 * before it reads. So later owners start at the same record, or notice that it was deleted.
 */
import { partitionName } from '@relevo/base/ids';
import type { AssignedTopicPartition } from '@relevo/client-core/group/group-member-state-machine';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import type { CommittedOffset } from '@relevo/rpc/gen/client/groups';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { RelevoError, toRelevoError, isRetriable } from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { pollUntilDone } from '@relevo/client-connection/waiting';
import { noStartText } from '@relevo/domain/group-stops';
import type { ConsumedPartitionSet } from '../consumer/partition-set.ts';
import {
  EARLIEST_TIMESTAMP,
  LATEST_TIMESTAMP,
  createListOffsetsSender,
  lookUpOffsets,
} from '../offset-lookup.ts';
import type { OffsetLookupDeps } from '../offset-lookup.ts';
import type { CoordinatorLink } from './coordinator-link.ts';

/**
 * How long to wait for other members to commit their start offsets. It is longer than a session, so
 * that the group replaces a member that hangs. Other kinds of clients may never commit them.
 */
const OTHERS_WAIT_MS = 60_000;
const LOOK_UP_MS = 30_000;

interface GroupStartDeps {
  readonly ports: ClientPorts;
  readonly link: CoordinatorLink;
  readonly partitions: Pick<
    ConsumedPartitionSet<unknown, unknown>,
    'find' | 'failure' | 'checkNotEnded'
  >;
  /** Lists the partitions whose start must be committed. Some may belong to other members. */
  readonly awaited: () => readonly TopicPartition[];
}

/** Waits until a group is certain to read all records produced from now on, or to notice their loss. */
export async function untilGroupStartOffsetsCommitted(
  group: string,
  deps: GroupStartDeps,
): Promise<void> {
  const { ports, link, partitions } = deps;
  const readerOf = ({ topic, partition }: TopicPartition) => partitions.find(topic, partition);
  let giveUpMs: number | undefined;
  await pollUntilDone(ports, {}, async () => {
    const unknown = deps.awaited().filter((each) => readerOf(each)?.position === undefined);
    // A member that has failed has no partitions left to wait for.
    if (unknown.length === 0 && partitions.failure() === undefined) return undefined;
    partitions.checkNotEnded();
    const offsets = await fetchGroupOffsets(link, group).catch((error: unknown) => {
      partitions.checkNotEnded();
      if (!isRetriable(error)) throw toRelevoError(`starting group "${group}"`, error);
    });
    if (offsets === undefined) return 'no coordinator';
    const committed = new Set(offsets.map(nameOf));
    const missing = unknown.filter((each) => !committed.has(nameOf(each)));
    if (missing.length === 0) return undefined;
    if (missing.some((each) => readerOf(each) !== undefined)) return 'no start of this member';
    giveUpMs ??= ports.clock.monotonicMs() + OTHERS_WAIT_MS;
    if (ports.clock.monotonicMs() < giveUpMs) return 'no start of another member';
    throw new RelevoError(
      'INVALID_ARGUMENT',
      `other members of group "${group}" have not committed where they start in ${missing.map(nameOf).join(', ')}, ` +
        "so with from: 'latest' it could skip records that are sent now; let them commit, or use from: 'earliest'",
    );
  });
}

/** For a group without `from`. Rejects if it has no offsets although these partitions have records. */
export async function refuseUnsaidStart(
  group: string,
  partitions: readonly AssignedTopicPartition[],
  deps: OffsetLookupDeps & { readonly link: CoordinatorLink },
): Promise<void> {
  const isNew = async (): Promise<boolean> =>
    (await fetchGroupOffsets(deps.link, group)).length === 0;
  if (!(await isNew())) return;
  const offsetsAt = async (timestampMs: number): Promise<ReadonlyMap<string, number>> => {
    const offsets = new Map<string, number>();
    const queries = partitions.map((each) => ({ ...each, name: nameOf(each), timestampMs }));
    const options = { timeoutMs: LOOK_UP_MS, ask: createListOffsetsSender('read_uncommitted') };
    await lookUpOffsets(deps, queries, options, ({ name }, { offset }) =>
      offsets.set(name, offset),
    );
    return offsets;
  };
  const [starts, ends] = await Promise.all([EARLIEST_TIMESTAMP, LATEST_TIMESTAMP].map(offsetsAt));
  const filled = partitions.find((each) => starts?.get(nameOf(each)) !== ends?.get(nameOf(each)));
  // Another member may have started the group meanwhile, when the topics were still empty.
  if (filled === undefined || !(await isNew())) return;
  const message = noStartText(group, filled.topic, (start) => `from: '${start}'`);
  throw new RelevoError('INVALID_ARGUMENT', message);
}

/** The committed offsets of the whole group, without waiting for open transactions. Rejects with an RpcError. */
export async function fetchGroupOffsets(
  link: CoordinatorLink,
  group: string,
): Promise<readonly CommittedOffset[]> {
  const request = { group, memberId: '', memberEpoch: -1, topics: [], requireStable: false };
  return (await link.call(GroupsService.fetchOffsets, request)).offsets;
}

const nameOf = ({ topic, partition }: TopicPartition): string => partitionName(topic, partition);

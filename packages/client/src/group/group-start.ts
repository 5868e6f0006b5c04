/**
 * Waits until a group is certain to read all records produced from now on.
 *
 * With `from: 'latest'`, a partition's first owner looks up the log end and commits it, skipping
 * all earlier records. That owner may be another member, so this polls the group's committed
 * offsets.
 */
import { partitionName } from '@relevo/base/ids';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import type { CommittedOffset } from '@relevo/rpc/gen/client/groups';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { toRelevoError, isRetriable } from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { pollUntilDone } from '@relevo/client-connection/waiting';
import type { ConsumedPartitionSet } from '../consumer/partition-set.ts';
import type { CoordinatorLink } from './coordinator-link.ts';

/** How long to wait for other members to commit their start offsets. Other kinds of clients may never do so. */
const OTHERS_WAIT_MS = 5_000;

interface GroupStartDeps {
  readonly ports: ClientPorts;
  readonly link: CoordinatorLink;
  readonly partitions: Pick<ConsumedPartitionSet<unknown, unknown>, 'find' | 'checkNotEnded'>;
  /** Lists the partitions that, without a committed offset, may start at the log end, as with `from: 'latest'`. */
  readonly atEnd: () => readonly TopicPartition[];
}

export async function untilGroupStartOffsetsCommitted(
  group: string,
  deps: GroupStartDeps,
): Promise<void> {
  const { ports, link, partitions } = deps;
  const readerOf = ({ topic, partition }: TopicPartition) => partitions.find(topic, partition);
  let giveUpMs: number | undefined;
  await pollUntilDone(ports, {}, async () => {
    const unknown = deps.atEnd().filter((each) => readerOf(each)?.position === undefined);
    if (unknown.length === 0) return undefined;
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
    ports.logger.warn(
      "other members have not committed where they start, so records that are sent now may be skipped; from: 'earliest' avoids that",
      { group, partitions: missing.map(nameOf) },
    );
    return undefined;
  });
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

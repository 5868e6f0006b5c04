/**
 * Keeps apart topologies that must not share a repartition topic (see `crossings.ts`).
 *
 * A revision is a topology's exact list of steps. Its id is part of each instance's member id, and
 * the stored topology lists the recent revisions. A new revision is admitted once those that it
 * crosses have neither instances nor unread events. The topics are then marked as drained of
 * them, because the events that wait there from then on are not theirs.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Relevo } from '@relevo/client';
import { topologyRevisionIdOf } from '@relevo/domain/stream-topology';
import type { TopologyRevision, StoredTopology } from '@relevo/domain/stream-topology';
import { unsafeRepartitions } from '../topology/crossings.ts';
import type { UnsafeRepartition } from '../topology/crossings.ts';
import { topologyError } from '../topology/graph.ts';
import { describeApplicationGroup, hasEventsAfterCommittedOffsets } from './unread-events.ts';
import type { EndOffsets, GroupMembersAndOffsets } from './unread-events.ts';

const REVISIONS_MAX = 10;
/** The older revisions are forgotten if their JSON is longer than this, so that the topology fits in a record. */
const REVISIONS_LENGTH_MAX = 400_000;
/** How long to wait for running instances to read the waiting events, or for a killed instance to leave the group. */
const WAIT_FOR_INSTANCES_MS = 5_000;
const POLL_MS = 200;

type Crossed = UnsafeRepartition & { readonly revision: TopologyRevision };

export const topologyRevisionOf = ({ steps }: StoredTopology): TopologyRevision => ({
  id: createHash('sha256').update(JSON.stringify(steps)).digest('hex').slice(0, 8),
  steps,
  drained: [],
});

/**
 * Returns the revisions to store with `next`, or throws if it would mix with one of them.
 * `memberId` is given once the instance has joined the group.
 */
export async function admitTopologyRevision(
  stored: StoredTopology | undefined,
  next: StoredTopology,
  relevo: Relevo,
  memberId?: string,
): Promise<TopologyRevision[]> {
  const own = topologyRevisionOf(next);
  if (stored === undefined) return [own];
  // Releases before 0.5 stored no revisions.
  const { revisions = [{ id: '', steps: stored.steps, drained: [] }] } = stored;
  const others = revisions.filter(({ id }) => id !== own.id);
  const crossed = others.flatMap((revision) =>
    unsafeRepartitions(revision.steps, own.steps).map((crossing) => ({ ...crossing, revision })),
  );
  if (crossed.length > 0) await untilApart(next.id, crossed, relevo, memberId);
  const marked = others.map((revision) => {
    const topics = crossed.filter((each) => each.revision === revision).map(({ topic }) => topic);
    return { ...revision, drained: [...new Set([...revision.drained, ...topics])] };
  });
  const admitted = [own, ...marked].slice(0, REVISIONS_MAX);
  while (admitted.length > 1 && JSON.stringify(admitted).length > REVISIONS_LENGTH_MAX)
    admitted.pop();
  return admitted;
}

/** Whether two lists differ at most in their order. */
export const areSameTopologyRevisions = (
  a: readonly TopologyRevision[],
  b: readonly TopologyRevision[] = [],
): boolean =>
  a.length === b.length &&
  a.every((revision) => b.some((other) => isSameRevision(revision, other)));

const isSameRevision = (a: TopologyRevision, b: TopologyRevision): boolean =>
  a.id === b.id && a.drained.length === b.drained.length;

async function untilApart(
  id: string,
  crossed: readonly Crossed[],
  relevo: Relevo,
  memberId: string | undefined,
): Promise<void> {
  const refusal = ({ what }: Crossed, why: string): Error =>
    topologyError(
      `the topology of "${id}" cannot start yet: ${what}, so records would pass some steps of the old topology and some of the new one; ${why}`,
    );
  // The ends are listed once, when the old instances are gone. Later events are of other revisions.
  const ends = new Map<string, EndOffsets>();
  const firstUnread = async (group: GroupMembersAndOffsets): Promise<Crossed | undefined> => {
    for (const each of crossed.filter(({ revision, topic }) => !revision.drained.includes(topic))) {
      const { topic } = each;
      const until = ends.get(topic) ?? (await relevo.admin.listOffsets({ topic }));
      ends.set(topic, until);
      if (await hasEventsAfterCommittedOffsets(relevo, group, topic, until)) return each;
    }
    return undefined;
  };
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    const group = await describeApplicationGroup(relevo.admin, id);
    const isLastTry = waitedMs >= WAIT_FOR_INSTANCES_MS;
    const rivals = rivalsOf(group, memberId).flatMap((member) => {
      const crossing = crossed.find(
        ({ revision }) => revision.id === topologyRevisionIdOf(member.memberId),
      );
      return crossing ? { crossing, isDisconnected: member.isDisconnected } : [];
    });
    const rival = rivals.find(({ isDisconnected }) => isLastTry || !isDisconnected);
    if (rival !== undefined)
      throw refusal(
        rival.crossing,
        'old instances run: stop them one after the other, and then start this one',
      );
    if (rivals.length === 0) {
      const unread = await firstUnread(group);
      if (unread === undefined) return;
      if (isLastTry || group.members.length === 0)
        throw refusal(
          unread,
          'records wait in that topic: run one instance of the old topology until it has no lag, close it, and then start this one',
        );
    }
    await sleep(POLL_MS);
  }
}

/** The members to which this instance must yield. One that has joined later yields itself. */
function rivalsOf(
  { members }: GroupMembersAndOffsets,
  ownId: string | undefined,
): GroupMembersAndOffsets['members'] {
  const { joinedMs: ownMs = Infinity } = members.find(({ memberId }) => memberId === ownId) ?? {};
  return members.filter(({ joinedMs }) => joinedMs <= ownMs);
}

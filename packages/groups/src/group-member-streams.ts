/** The members that have a stream to this broker, because it coordinates their groups. */
import type { StreamEvents } from '@relevo/base/ports';
import type {
  MemberInEpoch,
  BatchedHeartbeatAnswers,
} from '@relevo/coordination/groups/group-calls';
import type { GroupCoordinators } from '@relevo/node/coordinators/group-coordinators';
import type { Caller } from '@relevo/services/core/caller';
import {
  REQUEST_ENTRIES_PER_TURN,
  checkRequestEntryCount,
} from '@relevo/services/core/request-limits';
import { MemberStream } from './member-stream.ts';
import type {
  GroupMemberCall,
  MemberAnswerStream,
  GroupMemberStreamRegistry,
  MemberStreamDeps,
  StreamedGroupMember,
} from './member-stream.ts';

/**
 * How long a bulk renewal of member sessions waits for each group. A coordinator that is loading,
 * or waits for its replicas, must not delay the answer for the other groups.
 */
const RENEWAL_WAIT_MS = 100;

export interface GroupMemberStreamsDeps extends MemberStreamDeps {
  readonly groups: GroupCoordinators;
}

export class GroupMemberStreams implements GroupMemberStreamRegistry {
  readonly #deps: GroupMemberStreamsDeps;
  /** The latest stream of each member, by group and member id. */
  readonly #members = new Map<string, MemberStream>();
  readonly #partitions = new Map<MemberStream, number>();
  /** The members that have disconnected, and that the coordinator has not removed yet. */
  readonly #disconnected = new Map<
    string,
    { stream: MemberStream; partition: number | undefined }
  >();

  constructor(deps: GroupMemberStreamsDeps) {
    this.#deps = deps;
    deps.groups.watch({
      notify: (notice) => this.#members.get(keyOf(notice))?.notify(),
      lost: (partition) => {
        this.#close(partition, 'another broker coordinates the group now');
        // This broker no longer coordinates these groups, so forget which members are disconnected.
        // They may reconnect to the new coordinator, and must not be removed if the groups move
        // back here.
        for (const [key, away] of this.#disconnected) {
          if (away.partition === partition) this.#disconnected.delete(key);
        }
      },
    });
  }

  /**
   * Serves one group member's RPC stream. It ends with NOT_COORDINATOR if the coordinator changes.
   * `client` is who the member acts for: it is shown in group descriptions, and its ACLs limit
   * which topics a subscription pattern matches.
   */
  open(
    caller: Caller,
    link: MemberAnswerStream,
    client: Caller = caller,
  ): Required<StreamEvents<GroupMemberCall>> {
    return new MemberStream(caller, client, link, this.#deps, this);
  }

  close(): void {
    this.#close(undefined, 'this broker is stopping, and another one will coordinate the group');
  }

  joined(stream: MemberStream, member: StreamedGroupMember): void {
    this.#members.set(keyOf(member), stream);
    this.#disconnected.delete(keyOf(member));
    const partition = this.#deps.groups.partitionOf(member.group);
    if (partition !== undefined) this.#partitions.set(stream, partition);
  }

  /**
   * Renews the sessions of several group members at once, in place of their heartbeats. Members
   * without an open stream are skipped, so a delayed request cannot keep a disconnected member
   * alive.
   */
  async renew(caller: Caller, members: readonly MemberInEpoch[]): Promise<BatchedHeartbeatAnswers> {
    checkRequestEntryCount('members', members.length, REQUEST_ENTRIES_PER_TURN);
    const { access, clock, timers, groups } = this.#deps;
    const nowMs = clock.monotonicMs();
    const byPartition = new Map<number, MemberInEpoch[]>();
    for (const member of members) {
      if (!access.allows(caller, 'joinGroup', 'group', member.group)) continue;
      const stream = this.#members.get(keyOf(member));
      const partition = stream?.markAlive(caller, nowMs) ? this.#partitions.get(stream) : undefined;
      if (partition === undefined) continue;
      byPartition.getOrInsert(partition, []).push(member);
    }
    const answers = new Map<MemberInEpoch, BatchedHeartbeatAnswers[number]>();
    const calls = Array.from(byPartition, async ([partition, some]) => {
      const renewed = await groups.renewMembers(partition, some);
      some.forEach((member, at) => answers.set(member, renewed[at]));
    });
    await new Promise<void>((resolve) => {
      const timer = timers.after(RENEWAL_WAIT_MS, resolve);
      // Errors are ignored: a member whose session was not renewed here learns why when it sends a
      // heartbeat of its own.
      void Promise.allSettled(calls).then(() => {
        timer.cancel();
        resolve();
      });
    });
    return members.map((member) => answers.get(member));
  }

  ended(stream: MemberStream, member: StreamedGroupMember, isAway: boolean): void {
    const partition = this.#partitions.get(stream);
    this.#partitions.delete(stream);
    const key = keyOf(member);
    if (this.#members.get(key) !== stream) return;
    this.#members.delete(key);
    if (isAway) this.#disconnected.set(key, { stream, partition });
  }

  isAway(stream: MemberStream, member: StreamedGroupMember): boolean {
    return this.#disconnected.get(keyOf(member))?.stream === stream;
  }

  told(stream: MemberStream, member: StreamedGroupMember): void {
    if (this.isAway(stream, member)) this.#disconnected.delete(keyOf(member));
  }

  /**
   * Closes the streams of the members whose groups are in this partition of `__consumer_offsets`,
   * or all streams if `partition` is undefined.
   */
  #close(partition: number | undefined, reason: string): void {
    for (const [stream, ofPartition] of [...this.#partitions]) {
      if (partition !== undefined && partition !== ofPartition) continue;
      stream.close(`${reason}: find the coordinator, and send a heartbeat there`);
    }
  }
}

const keyOf = ({ group, memberId }: StreamedGroupMember): string =>
  `${group.length} ${group}${memberId}`;

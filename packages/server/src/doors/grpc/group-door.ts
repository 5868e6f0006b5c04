/** The service `Groups`: members of groups, and their offsets. */
import { ApiError } from '@relevo/base/errors';
import { route } from '@relevo/base/ports';
import type { CallContext, Clock, Logger, MessageStream, Route, Timers } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  GroupsService as methods,
  findCoordinatorResponse,
  type FindCoordinatorResponse,
  type MemberResponse,
} from '@relevo/rpc/gen/client/groups';
import type { Component } from '../../component.ts';
import type { Groups } from '../../coordinators/groups.ts';
import { addressOn } from '../../metadata/broker-address.ts';
import type { TransactionalOffsets } from '../../services/groups/transactional-offsets.ts';
import { commitAnswer, commitOf, fetchAnswer, fetchOf } from './group-messages.ts';
import { MemberStream } from '../../services/groups/member-stream.ts';
import type { StreamMember } from '../../services/groups/member-stream.ts';

export interface GroupDoorDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly groups: Groups;
  readonly transactionalOffsets: TransactionalOffsets;
}

export function groupsOverGrpc(deps: GroupDoorDeps): Component {
  const door = new GroupDoor(deps);
  return { name: 'groups over gRPC', routes: () => door.routes(), stop: () => door.close() };
}

class GroupDoor {
  readonly #deps: GroupDoorDeps;
  /** The latest stream of each member, by group and member id. */
  readonly #members = new Map<string, MemberStream>();
  readonly #partitions = new Map<MemberStream, number>();
  /** Members that have ended their stream, until the coordinator removes them. */
  readonly #away = new Map<string, { stream: MemberStream; partition: number | undefined }>();

  constructor(deps: GroupDoorDeps) {
    this.#deps = deps;
    deps.groups.watch({
      notify: (notice) => this.#members.get(keyOf(notice))?.notify(),
      lost: (partition) => {
        this.#close(partition, 'another broker coordinates the group now');
        // The members may have had contact with others before this broker coordinates them again.
        for (const [key, away] of this.#away) {
          if (away.partition === partition) this.#away.delete(key);
        }
      },
    });
  }

  routes(): Route[] {
    const { groups, transactionalOffsets } = this.#deps;
    return [
      route(methods.findCoordinator, ({ group }, { listener }) => this.#find(group, listener)),
      route(methods.member, (stream, context) => this.#open(stream, context)),
      route(methods.commitOffsets, async (request) =>
        commitAnswer(await groups.callHere('commitOffsets', commitOf(request))),
      ),
      route(
        methods.commitInTransaction,
        async ({ transactionalId, commit, isPermanent, ...producer }) => {
          if (commit === undefined)
            throw new ApiError('INVALID_REQUEST', 'the request has no commit');
          const retentionMs = isPermanent === true ? Number.MAX_SAFE_INTEGER : undefined;
          const request = { ...commitOf(commit), retentionMs, producer, isAnonymous: false };
          return commitAnswer(
            await transactionalOffsets.commit(request, { transactionalId, adds: true }),
          );
        },
      ),
      route(methods.fetchOffsets, async (request) =>
        fetchAnswer(await groups.callHere('fetchOffsets', fetchOf(request))),
      ),
    ];
  }

  close(): void {
    this.#close(undefined, 'this broker is stopping, and another one will coordinate the group');
  }

  async #find(group: string, listener: string): Promise<FindCoordinatorResponse> {
    const { brokerId } = await this.#deps.groups.locate(group);
    const broker = this.#deps.image().brokers.get(brokerId);
    if (broker === undefined) {
      const message = `broker ${brokerId} coordinates group "${group}", but its address is not known here yet: try again shortly`;
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
    }
    return findCoordinatorResponse({ brokerId, address: addressOn(broker, listener) });
  }

  #open(stream: MessageStream<MemberResponse>, { address }: CallContext): MemberStream {
    const caller = { clientId: '', host: address.replace(/:\d+$/, '') };
    return new MemberStream(stream, caller, this.#deps, {
      joined: (member, name) => {
        this.#members.set(keyOf(name), member);
        this.#away.delete(keyOf(name));
        const partition = this.#deps.groups.partitionOf(name.group);
        if (partition !== undefined) this.#partitions.set(member, partition);
      },
      ended: (stream, name, isAway) => {
        const partition = this.#partitions.get(stream);
        this.#partitions.delete(stream);
        const key = keyOf(name);
        if (this.#members.get(key) !== stream) return;
        this.#members.delete(key);
        if (isAway) this.#away.set(key, { stream, partition });
      },
      isAway: (stream, name) => this.#away.get(keyOf(name))?.stream === stream,
      told: (stream, name) => {
        const key = keyOf(name);
        if (this.#away.get(key)?.stream === stream) this.#away.delete(key);
      },
    });
  }

  /** Undefined: all partitions. */
  #close(partition: number | undefined, reason: string): void {
    for (const [stream, ofPartition] of [...this.#partitions]) {
      if (partition !== undefined && partition !== ofPartition) continue;
      stream.close(`${reason}: find the coordinator, and send a heartbeat there`);
    }
  }
}

const keyOf = ({ group, memberId }: StreamMember): string => `${group.length} ${group}${memberId}`;

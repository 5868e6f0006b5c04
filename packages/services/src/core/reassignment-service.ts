/**
 * Starts, cancels and lists partition reassignments ("moves") for clients of any protocol. Any
 * broker accepts the calls, and forwards changes to the active controller.
 */
import type { ReassignmentOutcome } from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import { addingReplicasOf, removingReplicasOf } from '@relevo/controller/moves/moves';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { AccessControl } from './access.ts';
import type { Caller } from './caller.ts';
import { checkRequestEntryCount, distinctRequestEntries } from './request-limits.ts';

export type { ReassignmentOutcome };

/** Limit for the total number of replicas in one reassignment request. */
const REPLICAS_MAX = 200_000;

export interface ReassignmentServiceDeps {
  readonly controller: ControllerAdminClient;
  readonly image: () => ClusterImage;
  readonly freshness: MetadataFreshness;
  readonly access: AccessControl;
}

/** The ongoing reassignment of one partition, in the terms of KIP-455. */
export interface Reassignment {
  readonly partition: number;
  readonly replicas: readonly number[];
  readonly adding: readonly number[];
  readonly removing: readonly number[];
}

type RequestOf<Call extends keyof ControllerAdminClient> = Parameters<
  ControllerAdminClient[Call]
>[0];

export class ReassignmentService {
  readonly #deps: ReassignmentServiceDeps;

  constructor(deps: ReassignmentServiceDeps) {
    this.#deps = deps;
  }

  /**
   * Starts, retargets or cancels partition reassignments. Returns one outcome per partition, in the
   * order of the request.
   */
  async alter(
    caller: Caller,
    wanted: RequestOf<'alterMoves'>,
  ): Promise<readonly ReassignmentOutcome[]> {
    this.#deps.access.check(caller, 'alterCluster', 'cluster');
    const { partitions } = wanted;
    checkRequestEntryCount('partitions', partitions.length);
    const count = partitions.reduce((sum, { replicas }) => sum + replicas.length, 0);
    checkRequestEntryCount('replicas', count, REPLICAS_MAX);
    for (const { topic } of partitions) checkTopicNameLength(topic);
    return this.#deps.access.audited(
      caller,
      'alterMoves',
      wanted,
      this.#deps.controller.for(caller).alterMoves(wanted),
    );
  }

  async setReplicationFactor(
    caller: Caller,
    wanted: RequestOf<'setReplicationFactor'>,
  ): ReturnType<ControllerAdminClient['setReplicationFactor']> {
    this.#deps.access.check(caller, 'alterCluster', 'cluster');
    checkTopicNameLength(wanted.topic);
    return this.#deps.access.audited(
      caller,
      'setReplicationFactor',
      wanted,
      this.#deps.controller.for(caller).setReplicationFactor(wanted),
    );
  }

  /**
   * Lists the partition reassignments of `topics`, or of all topics if the list is empty, with the
   * progress that the active controller knows.
   */
  async list(
    caller: Caller,
    topics: readonly string[],
  ): ReturnType<ControllerAdminClient['listMoves']> {
    this.#deps.access.check(caller, 'describeCluster', 'cluster');
    const names = distinctRequestEntries('topics', topics);
    for (const name of names) checkTopicNameLength(name);
    return this.#deps.controller.listMoves(names);
  }

  /** Returns the ongoing partition reassignments by topic name, after catching up with the controller's metadata. */
  async reassignments(caller: Caller): Promise<ReadonlyMap<string, readonly Reassignment[]>> {
    const { access, freshness, image } = this.#deps;
    access.check(caller, 'describeCluster', 'cluster');
    await freshness.untilCurrent();
    const found = new Map<string, readonly Reassignment[]>();
    for (const { name, partitions } of image().topicsById.values()) {
      const moving = partitions.flatMap((known, partition) => {
        if (known.move === undefined) return [];
        const { replicas } = known;
        return [
          {
            partition,
            replicas,
            adding: addingReplicasOf(known),
            removing: removingReplicasOf(known),
          },
        ];
      });
      if (moving.length > 0) found.set(name, moving);
    }
    return found;
  }
}

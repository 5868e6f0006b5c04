import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { RpcStreamSender } from '@relevo/base/ports';
import {
  GroupsService,
  commitOffsetsRequest,
  committedOffset,
  memberRequest,
} from '@relevo/rpc/gen/client/groups';
import type { MemberRequest, MemberResponse } from '@relevo/rpc/gen/client/groups';
import { nowMs } from '../lib/cluster.ts';
import type { GroupConnections } from '../lib/group-members.ts';
import { pause } from '../lib/wait.ts';

const DEADLINE_MS = 30_000;
const RETRY_MS = 20;

/**
 * Groups whose offsets are committed from outside, without members. Each has a stream to its
 * coordinator, as a member of the SDK has.
 */
export class Committers {
  readonly #connections: GroupConnections;
  readonly #topic: string;
  readonly #streams = new Map<number, Promise<CommitStream>>();
  /** How many requests failed and were sent again, by reason. */
  readonly failures: Map<string, number> = new Map();

  constructor(connections: GroupConnections, topic: string) {
    this.#connections = connections;
    this.#topic = topic;
  }

  /** Commits the same offset for each of the partitions. */
  async commit(group: number, partitions: readonly number[], offset: number): Promise<void> {
    const offsets = partitions.map((partition) =>
      committedOffset({ topic: this.#topic, partition, offset }),
    );
    const value = commitOffsetsRequest({ group: nameOf(group), memberEpoch: -1, offsets });
    for (const endMs = nowMs() + DEADLINE_MS; ;) {
      const opening = this.#streamOf(group);
      const response = await (await opening).ask({ case: 'commit', value });
      if (response?.commit !== undefined) {
        const [refused] = response.commit.errors;
        if (refused !== undefined) throw new Error(refused.message);
        return;
      }
      const reason = response === undefined ? 'the end of the stream' : codeOf(response);
      if (nowMs() > endMs) throw new Error(`a commit failed for ${DEADLINE_MS} ms: ${reason}`);
      this.failures.set(reason, (this.failures.get(reason) ?? 0) + 1);
      await pause(RETRY_MS);
      // Another broker may coordinate the group now.
      if (reason !== 'COORDINATOR_LOAD_IN_PROGRESS' && this.#streams.get(group) === opening) {
        this.#streams.delete(group);
      }
    }
  }

  #streamOf(group: number): Promise<CommitStream> {
    const known = this.#streams.get(group);
    if (known !== undefined) return known;
    const opening = this.#connections
      .find(nameOf(group))
      .then((address) => new CommitStream(this.#connections, address));
    this.#streams.set(group, opening);
    return opening;
  }
}

class CommitStream {
  readonly #stream: RpcStreamSender<MemberRequest>;
  readonly #waiting = new Map<number, (response: MemberResponse | undefined) => void>();
  #lastId = 0;
  #hasEnded = false;

  constructor(connections: GroupConnections, address: string) {
    this.#stream = connections.to(address).open(GroupsService.member, {
      onMessage: (response) => {
        this.#waiting.get(response.correlationId)?.(response);
        this.#waiting.delete(response.correlationId);
      },
      onEnd: () => {
        this.#hasEnded = true;
        for (const answer of this.#waiting.values()) answer(undefined);
        this.#waiting.clear();
      },
    });
  }

  /** Undefined: the stream ended first. */
  ask(request: MemberRequest['request']): Promise<MemberResponse | undefined> {
    if (this.#hasEnded) return Promise.resolve(undefined);
    const correlationId = ++this.#lastId;
    return new Promise((resolve) => {
      this.#waiting.set(correlationId, resolve);
      this.#stream.send(memberRequest({ correlationId, request }));
    });
  }
}

const codeOf = ({ error }: MemberResponse): string => errorCodeFromWireNumber(error);
const nameOf = (group: number): string => `committer-${group}`;

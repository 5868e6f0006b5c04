/** Asks the leaders of many partitions how much of each a group has not read yet. */
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { Transport } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  BacklogsService,
  backlogPosition,
  getBacklogsRequest,
} from '@relevo/rpc/gen/cluster/backlog';
import type { Backlog, BacklogPosition } from '@relevo/rpc/gen/cluster/backlog';
import { POSITIONS_MAX } from './backlog-server.ts';

/** A leader that takes longer is missing in the result: the caller waits for the slowest. */
const ANSWER_MS = 2_000;

export interface PartitionOfTopic {
  readonly topic: string;
  readonly partition: number;
}

/** Where a group will continue to read. */
export interface ReadPosition extends PartitionOfTopic {
  readonly offset: number;
}

export type LogEnds = Pick<Backlog, 'logStartOffset' | 'highWatermark'>;
export type UnreadRecord = Pick<Backlog, 'timestampMs' | 'key' | 'emptyTo'>;

export interface BacklogsDeps {
  readonly transport: Transport;
  readonly image: () => ClusterImage;
}

export class Backlogs {
  readonly #deps: BacklogsDeps;

  constructor(deps: BacklogsDeps) {
    this.#deps = deps;
  }

  /** By partition name (`orders-3`). Partitions without an answer are missing. */
  async ends(partitions: readonly PartitionOfTopic[]): Promise<ReadonlyMap<string, LogEnds>> {
    const found = await this.#ask(
      partitions.map((at) => ({ ...at, offset: -1 })),
      false,
    );
    return new Map(
      found.map(([{ topic, partition }, ends]) => [partitionName(topic, partition), ends]),
    );
  }

  /** The first record at or after each position, by `positionName`. Reads it from the log, so ask only for what is needed. */
  async firstUnread(
    positions: readonly ReadPosition[],
    { withKeys }: { readonly withKeys: boolean },
  ): Promise<ReadonlyMap<string, UnreadRecord>> {
    const found = await this.#ask(positions, withKeys);
    return new Map(found.map(([position, record]) => [positionName(position), record]));
  }

  /** Only the positions that were answered. Each leader is asked once, however often a position is repeated. */
  async #ask(
    positions: readonly ReadPosition[],
    withKey: boolean,
  ): Promise<(readonly [ReadPosition, Backlog])[]> {
    const image = this.#deps.image();
    const byLeader = new Map<string, Map<string, BacklogPosition>>();
    const asked = new Map<string, ReadPosition>();
    for (const position of positions) {
      const { topic: name, partition, offset } = position;
      const topic = image.topicsByName.get(name);
      const leader = topic?.partitions[partition]?.leader ?? NO_BROKER;
      const address = leader === NO_BROKER ? undefined : image.brokers.get(leader)?.peerAddress;
      if (topic === undefined || address === undefined) continue;
      const question = backlogPosition({ topicId: topic.id, partition, offset, withKey });
      const key = keyOf(question);
      asked.set(key, position);
      const others = byLeader.get(address);
      if (others === undefined) byLeader.set(address, new Map([[key, question]]));
      else others.set(key, question);
    }
    const answers = await Promise.all(
      [...byLeader].map(([address, questions]) => this.#call(address, [...questions.values()])),
    );
    return answers.flat().flatMap((backlog) => {
      const position = asked.get(keyOf(backlog));
      return position === undefined ? [] : [[position, backlog] as const];
    });
  }

  async #call(address: string, positions: readonly BacklogPosition[]): Promise<Backlog[]> {
    const channel = this.#deps.transport.dial(address);
    const backlogs: Backlog[] = [];
    try {
      for (let at = 0; at < positions.length; at += POSITIONS_MAX) {
        const request = getBacklogsRequest({ positions: positions.slice(at, at + POSITIONS_MAX) });
        const options = { deadlineMs: ANSWER_MS };
        const answer = await channel.call(BacklogsService.getBacklogs, request, options);
        backlogs.push(...answer.backlogs);
      }
    } catch {
      // The result shows which partitions had no answer.
    } finally {
      channel.close();
    }
    return backlogs;
  }
}

export const positionName = ({ topic, partition, offset }: ReadPosition): string =>
  `${partitionName(topic, partition)}@${offset}`;

const keyOf = (at: Pick<BacklogPosition, 'topicId' | 'partition' | 'offset'>): string =>
  `${at.topicId}/${at.partition}/${at.offset}`;

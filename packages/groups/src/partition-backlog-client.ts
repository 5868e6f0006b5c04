/** Asks the leaders of many partitions how much of each a group has not read yet. */
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  FetchBacklogs,
  PartitionBoundsAndFirstUnread,
  PartitionBacklogQuery,
} from '@relevo/node/peers/backlog-calls';
import { BACKLOG_POSITIONS_MAX } from './partition-backlog-server.ts';

export interface PartitionOfTopic {
  readonly topic: string;
  readonly partition: number;
}

/** Where a group will continue to read. */
export interface GroupReadPosition extends PartitionOfTopic {
  readonly offset: number;
}

export type PartitionLogBounds = Pick<
  PartitionBoundsAndFirstUnread,
  'logStartOffset' | 'highWatermark' | 'contiguousFrom' | 'tombstonesRemovedBelow' | 'transaction'
>;
export type FirstUnreadRecordInfo = Pick<
  PartitionBoundsAndFirstUnread,
  'timestampMs' | 'key' | 'emptyTo' | 'recordOffset'
>;

export interface PartitionBacklogClientDeps {
  readonly ask: FetchBacklogs;
  readonly image: () => ClusterImage;
}

export class PartitionBacklogClient {
  readonly #deps: PartitionBacklogClientDeps;

  constructor(deps: PartitionBacklogClientDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the start and end offsets of the logs, by partition name (`orders-3`). Partitions whose
   * leader did not answer are missing.
   */
  async ends(
    partitions: readonly PartitionOfTopic[],
  ): Promise<ReadonlyMap<string, PartitionLogBounds>> {
    const found = await this.#ask(
      partitions.map((at) => ({ ...at, offset: -1 })),
      false,
    );
    return new Map(
      found.map(([{ topic, partition }, ends]) => [partitionName(topic, partition), ends]),
    );
  }

  /**
   * Returns the first record at or after each position, keyed by `formatGroupReadPosition`. Each position
   * costs a read of the log, so ask only for those that are needed.
   */
  async firstUnread(
    positions: readonly GroupReadPosition[],
    { withKeys }: { readonly withKeys: boolean },
  ): Promise<ReadonlyMap<string, FirstUnreadRecordInfo>> {
    const found = await this.#ask(positions, withKeys);
    return new Map(found.map(([position, record]) => [formatGroupReadPosition(position), record]));
  }

  /**
   * Asks the leaders for the backlog at each position, and returns only the positions that were
   * answered. A repeated position is asked for once.
   */
  async #ask(
    positions: readonly GroupReadPosition[],
    withKey: boolean,
  ): Promise<(readonly [GroupReadPosition, PartitionBoundsAndFirstUnread])[]> {
    const image = this.#deps.image();
    const byLeader = new Map<BrokerId, Map<string, PartitionBacklogQuery>>();
    const asked = new Map<string, GroupReadPosition>();
    for (const position of positions) {
      const { topic: name, partition, offset } = position;
      const topic = image.topicsByName.get(name);
      const leader = topic?.partitions[partition]?.leader ?? NO_BROKER;
      if (topic === undefined || leader === NO_BROKER) continue;
      const question = { topicId: topic.id, partition, offset, withKey };
      const key = keyOf(question);
      asked.set(key, position);
      const others = byLeader.get(leader);
      if (others === undefined) byLeader.set(leader, new Map([[key, question]]));
      else others.set(key, question);
    }
    const answers = await Promise.all(
      [...byLeader].map(([leader, questions]) => this.#call(leader, [...questions.values()])),
    );
    return answers.flat().flatMap((backlog) => {
      const position = asked.get(keyOf(backlog));
      return position === undefined ? [] : [[position, backlog] as const];
    });
  }

  async #call(
    leader: BrokerId,
    positions: readonly PartitionBacklogQuery[],
  ): Promise<PartitionBoundsAndFirstUnread[]> {
    const backlogs: PartitionBoundsAndFirstUnread[] = [];
    try {
      for (let at = 0; at < positions.length; at += BACKLOG_POSITIONS_MAX) {
        backlogs.push(
          ...(await this.#deps.ask(leader, positions.slice(at, at + BACKLOG_POSITIONS_MAX))),
        );
      }
    } catch {
      // The error is ignored: partitions without an answer are missing from the result.
    }
    return backlogs;
  }
}

export const formatGroupReadPosition = ({ topic, partition, offset }: GroupReadPosition): string =>
  `${partitionName(topic, partition)}@${offset}`;

const keyOf = (at: Pick<PartitionBacklogQuery, 'topicId' | 'partition' | 'offset'>): string =>
  `${at.topicId}/${at.partition}/${at.offset}`;

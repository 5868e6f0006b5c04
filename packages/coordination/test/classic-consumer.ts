/** A consumer with the classic protocol: reads topics, and shares them out if it is the leader. */
import {
  decodeAssignment,
  decodeSubscription,
  encodeAssignment,
} from '@relevo/kafka-protocol/consumer-protocol';
import type { ConsumerProtocolAssignment } from '@relevo/kafka-protocol/gen/consumer-protocol-assignment';
import { ConsumerProtocolSubscriptionCodec } from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import type { JoinGroupAnswer, SyncGroupAnswer } from '#compiled/groups/classic-calls';
import { ClassicMember, outcomeOf } from './classic-member.ts';
import type { Asked, Coordinator } from './coordinator.ts';

const VERSION = 3;
const TOPIC = 'orders';

export class ClassicConsumer {
  readonly name: string;
  readonly isCooperative: boolean;
  readonly #coordinator: Coordinator;
  readonly #member: ClassicMember;
  /** What it reads. */
  owned: readonly number[] = [];

  constructor(coordinator: Coordinator, name: string, isCooperative = false) {
    this.#coordinator = coordinator;
    this.name = name;
    this.isCooperative = isCooperative;
    this.#member = new ClassicMember(coordinator, name, { protocolType: 'consumer' });
  }

  get id(): string {
    return this.#member.id;
  }

  get claim(): ClassicMember['claim'] {
    return this.#member.claim;
  }

  get isWaiting(): boolean {
    const { joining, syncing } = this.#member;
    return [joining, syncing].some((asked) => asked !== undefined && asked.outcome === undefined);
  }

  join(): this {
    // Eager members give everything up first.
    if (!this.isCooperative) this.owned = [];
    this.#member.syncing = undefined;
    this.#member.join({ protocols: [{ name: 'range', metadata: this.#subscription() }] });
    return this;
  }

  #subscription(): Uint8Array {
    const subscription = {
      topics: [TOPIC],
      userData: null,
      ownedPartitions: listed(this.owned),
      generationId: this.#member.generation,
      // So librdkafka says that it is in no rack.
      rackId: '',
    };
    return ConsumerProtocolSubscriptionCodec.encodeAfter(VERSION, subscription, VERSION);
  }

  /** Goes on as far as it can. Returns true if anything happened. */
  step(): boolean {
    const { joining, syncing } = this.#member;
    if (this.isWaiting) return false;
    if (syncing === undefined) {
      if (outcomeOf(joining) !== 'ok') this.#again(joining);
      else this.#sync(this.#member.joined);
      return true;
    }
    if (syncing.outcome !== undefined && 'response' in syncing.outcome) {
      const { assignment } = syncing.outcome.response as SyncGroupAnswer;
      const numbers = decodeAssignment(assignment).assignedPartitions[0]?.partitions ?? [];
      const isNew = numbers.join() !== this.owned.join();
      const lost = this.owned.filter((partition) => !numbers.includes(partition));
      this.owned = numbers;
      // A cooperative member joins again as soon as it has given something up.
      if (this.isCooperative && lost.length > 0) this.join();
      else if (this.#member.heartbeat() !== 'ok') this.join();
      else return isNew;
      return true;
    }
    this.join();
    return true;
  }

  #again(joining: Asked | undefined): void {
    if (outcomeOf(joining) === 'UNKNOWN_MEMBER_ID') {
      this.#member.id = '';
      this.owned = [];
    }
    this.join();
  }

  #sync(answer: JoinGroupAnswer | undefined): void {
    if (answer === undefined) return;
    const { members, generation } = answer;
    this.#member.generation = generation;
    const count = this.#coordinator.topics.find(TOPIC)?.partitionCount ?? 0;
    const owners = new Map(
      members.flatMap(({ memberId, metadata }) =>
        (decodeSubscription(metadata).ownedPartitions[0]?.partitions ?? []).map(
          (partition) => [partition, memberId] as const,
        ),
      ),
    );
    this.#member.syncing = this.#coordinator.ask('syncGroup', {
      ...this.#member.claim,
      protocolType: answer.protocolType,
      protocol: answer.protocol,
      assignments: members.map(({ memberId }, index) => {
        const partitions = Array.from({ length: count }, (_, partition) => partition);
        // Cooperative members give a partition up before another one gets it.
        const mine = partitions.filter(
          (partition) =>
            partition % members.length === index &&
            (owners.get(partition) ?? memberId) === memberId,
        );
        const assignment = { assignedPartitions: listed(mine), userData: null };
        return { memberId, assignment: encodeAssignment(assignment, VERSION) };
      }),
    });
  }

  commit(partition: number, offset: number): string {
    return outcomeOf(
      this.#coordinator.ask('commitOffsets', {
        ...this.claim,
        offsets: [{ topic: TOPIC, partition, offset, leaderEpoch: -1, metadata: '' }],
      }),
    );
  }

  leave(): void {
    this.#member.leave();
    this.owned = [];
  }
}

const listed = (partitions: readonly number[]): ConsumerProtocolAssignment['assignedPartitions'] =>
  partitions.length === 0 ? [] : [{ topic: TOPIC, partitions }];

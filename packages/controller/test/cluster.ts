/** A controller without a quorum: it decides and replays at once. */
import { brokerId, logIndex, term } from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId, Uuid } from '@relevo/base/ids';
import type { ErrorCode } from '@relevo/base/errors';
import { ApiError } from '@relevo/base/errors';
import type {
  AlterReassignments,
  ControllerAnswerOf,
  ClusterDefaults,
  ControllerCommandKind,
  ControllerCommandOf,
  CreateTopic,
  ReassignmentTarget,
  RegisterBroker,
} from '#compiled/commands';
import { decideControllerCommand } from '#compiled/decide';
import { EMPTY_IMAGE } from '#compiled/image';
import type { ClusterImage, PartitionImage, LiveTopic } from '#compiled/image';
import { SUPPORTED_FEATURES } from '#compiled/cluster/features';
import { metadataRegressionsOf, metadataViolationsOf } from '#compiled/metadata/invariants';
import type { MetadataRecord } from '#compiled/records';
import { replayMetadataRecords } from '#compiled/replay';
import type { MetadataDelta } from '#compiled/replay';
import { TOPIC_DEFAULTS } from '#compiled/settings/topic-config';

export const DEFAULTS: ClusterDefaults = {
  partitions: 1,
  replicationFactor: 3,
  firstElectionsPerEntry: 250,
  topic: TOPIC_DEFAULTS,
};

export const id = (value: number): BrokerId => brokerId(value);
export const ids = (...values: number[]): BrokerId[] => values.map(brokerId);
export const topicId = (value: number): Uuid => String(value).padStart(22, 'A') as Uuid;

export class Cluster {
  image: ClusterImage = EMPTY_IMAGE;
  readonly log: MetadataRecord[][] = [];
  defaults: ClusterDefaults;

  constructor(defaults: ClusterDefaults = DEFAULTS) {
    this.defaults = defaults;
    this.run({ kind: 'activate', clusterId: 'test' });
  }

  /** Decides and replays a command, and checks the invariants. */
  run<Kind extends ControllerCommandKind>(
    command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  ): ControllerAnswerOf<Kind> {
    const decision = decideControllerCommand<Kind>(this.image, command, this.defaults);
    if (decision.records.length > 0) this.apply(decision.records);
    return decision.response;
  }

  apply(records: readonly MetadataRecord[]): MetadataDelta {
    const at = { index: logIndex(this.image.index + 1), term: term(1) };
    const { image, delta } = replayMetadataRecords(this.image, records, at);
    const broken = [...metadataViolationsOf(image), ...metadataRegressionsOf(this.image, image)];
    if (broken.length > 0) throw new Error(broken.join('\n'));
    this.image = image;
    this.log.push([...records]);
    return delta;
  }

  /** The error code of the command; NONE if it is accepted. */
  refusal<Kind extends ControllerCommandKind>(
    command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  ): ErrorCode {
    try {
      decideControllerCommand<Kind>(this.image, command, this.defaults);
      return 'NONE';
    } catch (error) {
      if (error instanceof ApiError) return error.code;
      throw error;
    }
  }

  register(broker: number, more: Partial<RegisterBroker> = {}): BrokerEpoch {
    return this.run(registration(broker, more)).brokerEpoch;
  }

  unfence(broker: number): boolean {
    return this.run({ kind: 'unfenceBroker', ...this.named(broker) }).changed;
  }

  /** Fences all of them in one decision. */
  fence(...brokers: readonly number[]): boolean {
    const named = brokers.map((broker) => this.named(broker));
    return this.run({ kind: 'fenceBrokers', brokers: named }).changed;
  }

  shutDown(broker: number): boolean {
    return this.run({ kind: 'shutDownBroker', ...this.named(broker) }).changed;
  }

  /** The broker reports that it cannot use its replica, or can use it again. */
  report(name: string, broker: number, offline = true, mayLack = false): void {
    const topicId = this.topic(name).id;
    const replicas = [{ topicId, partition: 0, offline, mayLack }];
    this.run({ kind: 'reportReplicas', ...this.named(broker), replicas });
  }

  /** The process starts again with the same disk. */
  restart(broker: number, more: Partial<RegisterBroker> = {}): void {
    const incarnationId = `incarnation ${this.log.length} of ${broker}`;
    this.register(broker, {
      incarnationId,
      predecessorGone: true,
      wasCleanShutdown: false,
      ...more,
    });
  }

  start(...brokers: number[]): this {
    for (const broker of brokers) {
      this.register(broker);
      this.unfence(broker);
    }
    return this;
  }

  named(broker: number): { brokerId: BrokerId; brokerEpoch: BrokerEpoch } {
    return { brokerId: id(broker), brokerEpoch: this.epoch(broker) };
  }

  epoch(broker: number): BrokerEpoch {
    const known = this.image.brokers.get(id(broker));
    if (known === undefined) throw new Error(`broker ${broker} is not registered`);
    return known.epoch;
  }

  create(name: string, more: Partial<CreateTopic> = {}): LiveTopic {
    this.run(creation(name, this.image.topicsById.size + 1 + this.log.length, more));
    return this.topic(name);
  }

  /**
   * Elects first leaders for all partitions that can have one. Returns the number of log entries.
   */
  electAllFirst(): number {
    for (let entries = 1; ; entries++) if (!this.run({ kind: 'electFirst' }).isMore) return entries;
  }

  topic(name: string): LiveTopic {
    const topic = this.image.topicsByName.get(name);
    if (topic === undefined) throw new Error(`no topic ${name}`);
    return topic;
  }

  partition(name: string, partition = 0): PartitionImage {
    const known = this.topic(name).partitions[partition];
    if (known === undefined) throw new Error(`no partition ${name}-${partition}`);
    return known;
  }

  /**
   * `1* (2) [3] (4!) e4 v7`: in-sync replicas without brackets, eligible leaders in [], others in
   * (). `*` marks the leader, `!` offline replicas. `e` is the leader epoch, `v` the partition
   * epoch.
   */
  show(name: string, partition = 0): string {
    const { replicas, isr, elr, offline, leader, leaderEpoch, partitionEpoch } = this.partition(
      name,
      partition,
    );
    const names = replicas.map((replica) => {
      const star = replica === leader ? '*' : '';
      const text = `${replica}${star}${offline.includes(replica) ? '!' : ''}`;
      if (isr.includes(replica)) return text;
      return elr.includes(replica) ? `[${text}]` : `(${text})`;
    });
    return `${names.join(' ')} e${leaderEpoch} v${partitionEpoch}`;
  }

  /** Moves partition 0 for a user. No replicas: cancels. */
  move(
    topic: string,
    replicas: readonly number[],
    more: Partial<ReassignmentTarget & Pick<AlterReassignments, 'limit'>> = {},
  ): ErrorCode {
    const partitions = [{ topic, partition: 0, replicas, reason: 'user', ...more } as const];
    const [outcome] = this.run({ kind: 'alterMoves', partitions, limit: more.limit }).results;
    return outcome?.error ?? 'UNKNOWN_SERVER_ERROR';
  }

  /** The leader proposes an in-sync set. `lies` changes parts of the request. */
  propose(
    name: string,
    isr: number[],
    lies: {
      by?: number;
      leaderEpoch?: number;
      partitionEpoch?: number;
      partition?: number;
      epochs?: Record<number, number>;
    } = {},
  ): ErrorCode {
    const topic = this.topic(name);
    const partition = this.partition(name);
    const by = lies.by ?? partition.leader;
    const [outcome] = this.run({
      kind: 'alterPartitions',
      ...this.named(by),
      partitions: [
        {
          topicId: topic.id,
          partition: lies.partition ?? 0,
          leaderEpoch: (partition.leaderEpoch + (lies.leaderEpoch ?? 0)) as never,
          partitionEpoch: (partition.partitionEpoch + (lies.partitionEpoch ?? 0)) as never,
          isr: isr.map((member) => ({
            brokerId: id(member),
            brokerEpoch: ((this.image.brokers.get(id(member))?.epoch ?? 0) +
              (lies.epochs?.[member] ?? 0)) as never,
          })),
        },
      ],
    }).partitions;
    return outcome?.error ?? 'UNKNOWN_SERVER_ERROR';
  }
}

export const registration = (
  broker: number,
  more: Partial<RegisterBroker> = {},
): RegisterBroker => ({
  kind: 'registerBroker',
  clusterId: 'test',
  brokerId: id(broker),
  incarnationId: `incarnation of ${broker}`,
  incarnations: [],
  directoryId: `disk of ${broker}`,
  clientAddress: `host-${broker}:9093`,
  peerAddress: `host-${broker}:9093`,
  listeners: [],
  rack: '',
  predecessorGone: false,
  wasCleanShutdown: true,
  supportedFeatures: SUPPORTED_FEATURES,
  ...more,
});

export const creation = (
  name: string,
  number: number,
  more: Partial<CreateTopic> = {},
): CreateTopic => ({
  kind: 'createTopic',
  internal: false,
  topicId: topicId(number),
  name,
  partitions: -1,
  replicationFactor: -1,
  config: new Map(),
  assignment: [],
  validateOnly: false,
  seed: 0,
  ...more,
});

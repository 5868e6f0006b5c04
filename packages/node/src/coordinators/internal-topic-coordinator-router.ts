/**
 * Runs this broker's coordinators for one internal topic, and routes calls to those on other
 * brokers. A key, such as the id of a group, belongs to a partition by its hash, as in Kafka. The
 * leader of that partition coordinates it.
 */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { COORDINATOR_BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { whyNoLeader } from '@relevo/controller/leaders/no-leader';
import type { MetadataDelta } from '@relevo/controller/replay';
import type {
  CoordinatorCallTable,
  CoordinatorRequestOf,
  CoordinatorResponseOf,
} from '@relevo/coordination/shard';
import { coordinatorPartitionOfGroup } from '@relevo/domain/groups-topic';
import type { InterBrokerCall, InterBrokerCalls } from '../peers/inter-broker-calls.ts';
import type { CoordinatorShardCall, CoordinatorShardRequest } from '../peers/calls/shard-call.ts';
import { changedTopics } from './image-catalog.ts';
import type { InternalTopics } from './internal-topics.ts';
import { CoordinatorShardHost } from './shard-host.ts';
import type { ShardHostDeps, CoordinatorShardHostOptions } from './shard-host.ts';

/** The estimated memory of one call that waits for a coordinator's answer. */
const CALL_BYTES = 1024;

export interface CoordinatorRouterDeps extends ShardHostDeps {
  readonly image: () => ClusterImage;
  readonly internalTopics: InternalTopics;
  readonly brokerCalls: InterBrokerCalls;
}

export interface CoordinatorRouterOptions<
  Calls extends CoordinatorCallTable<Calls>,
  Notice,
> extends Omit<
  CoordinatorShardHostOptions<CoordinatorRequestOf<Calls>, CoordinatorResponseOf<Calls>, Notice>,
  'topic'
> {
  readonly call: CoordinatorShardCall<Calls>;
  readonly brokerId: BrokerId;
  readonly partitions: number;
  readonly replicationFactor: number | undefined;
  readonly segmentBytes: number;
  /** Further settings that the internal topic is created with. Default: none. */
  readonly topicConfig?: Readonly<Record<string, string>>;
  /** The words for error messages. For the group coordinator, `feature` is "groups" and `key` is "group". */
  readonly names: {
    readonly feature: string;
    readonly key: string;
    readonly replicationSetting: string;
  };
  /**
   * Estimates the bytes of memory that a request needs on top of the fixed cost of a call. Default:
   * 0.
   */
  readonly sizeOf?: (request: CoordinatorRequestOf<Calls>) => number;
}

/** The broker that coordinates a key, such as a group id, according to this broker's metadata. */
export interface LocatedCoordinator {
  readonly brokerId: BrokerId;
  /** The partition of the internal topic that stores the key's state. */
  readonly partition: number;
}

export interface LocalCoordinatorCallOptions {
  /** Called when the request is submitted, with a function that stops waiting for the coordinator's answer. */
  readonly onStart?: (forget: () => void) => void;
}

/**
 * Runs and calls the coordinators of one internal topic. A call that fails rejects with an
 * ApiError. The retriable codes are COORDINATOR_NOT_AVAILABLE, COORDINATOR_LOAD_IN_PROGRESS,
 * NOT_COORDINATOR, THROTTLED and DISK_FULL. After COORDINATOR_NOT_AVAILABLE or NOT_COORDINATOR, the
 * change may still have been made.
 */
export class InternalTopicCoordinatorRouter<
  Calls extends CoordinatorCallTable<Calls>,
  Notice = never,
> {
  readonly #deps: CoordinatorRouterDeps;
  readonly #options: CoordinatorRouterOptions<Calls, Notice>;
  readonly #host: CoordinatorShardHost<
    CoordinatorRequestOf<Calls>,
    CoordinatorResponseOf<Calls>,
    Notice
  >;
  readonly #forward: InterBrokerCall<CoordinatorShardRequest<Calls>, CoordinatorResponseOf<Calls>>;
  #creating: Promise<void> | undefined;

  constructor(deps: CoordinatorRouterDeps, options: CoordinatorRouterOptions<Calls, Notice>) {
    this.#deps = deps;
    this.#options = options;
    this.#host = new CoordinatorShardHost(deps, { ...options, topic: options.call.name });
    deps.internalTopics.coordinators.set(options.call.name, {
      host: this.#host,
      create: async () => this.topic ?? this.#create(),
    });
    this.#forward = deps.brokerCalls.define(options.call, (call) =>
      this.callShard(call.partition, call.kind, call.request),
    );
  }

  imageChanged(delta: MetadataDelta): void {
    const names = changedTopics(delta);
    if (names.size > 0) this.#host.topicsChanged(names);
  }

  rightsChanged(): void {
    this.#host.rightsChanged();
  }

  stop(): void {
    this.#host.stop();
  }

  /** The internal topic with the coordinators' state. Undefined until its first use creates it. */
  get topic(): LiveTopic | undefined {
    return this.#deps.internalTopics.find(this.#options.call.name);
  }

  /** The partition that has the state of `key`; undefined: the topic does not exist yet. */
  partitionOf(key: string): number | undefined {
    const { topic } = this;
    return topic && coordinatorPartitionOfGroup(key, topic.partitions.length);
  }

  /** Returns the partitions of the internal topic that this broker leads, and so coordinates. */
  partitionsHere(): readonly number[] {
    return (this.topic?.partitions ?? []).flatMap(({ leader }, partition) =>
      leader === this.#options.brokerId ? [partition] : [],
    );
  }

  /** Finds the coordinator of `key`. Creates the internal topic on first use. */
  async locate(key: string): Promise<LocatedCoordinator> {
    const topic = this.topic ?? (await this.#create());
    const partition = coordinatorPartitionOfGroup(key, topic.partitions.length);
    const known = topic.partitions[partition];
    if (known !== undefined && known.leader !== NO_BROKER) {
      return { brokerId: known.leader, partition };
    }
    const why = known === undefined ? 'it does not exist' : whyNoLeader(known);
    const message = `${this.#options.names.key} "${key}" has no coordinator, because ${topic.name}-${partition} has no leader: ${why}`;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
  }

  /**
   * Calls the coordinator of `key`, on this or another broker. See `peers/inter-broker-calls.ts` for the
   * values that can be sent.
   */
  async call<Kind extends keyof Calls>(
    key: string,
    kind: Kind,
    request: Calls[Kind][0],
    deadlineMs?: number,
  ): Promise<Calls[Kind][1]> {
    const { brokerId, partition } = await this.locate(key);
    return this.#forward(brokerId, { partition, kind, request }, deadlineMs);
  }

  /** Calls all coordinators in the cluster. Returns one promise per partition: handle the rejection of each. */
  callEach<Kind extends keyof Calls>(
    kind: Kind,
    request: Calls[Kind][0],
    deadlineMs?: number,
  ): Promise<Calls[Kind][1]>[] {
    return (this.topic?.partitions ?? []).map(async (known, partition) => {
      if (known.leader === NO_BROKER) {
        const message = `${this.#options.call.name}-${partition} has no leader: ${whyNoLeader(known)}`;
        throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
      }
      return this.#forward(known.leader, { partition, kind, request }, deadlineMs);
    });
  }

  /**
   * Calls the coordinator of `key` on this broker. Rejects with NOT_COORDINATOR if another broker
   * coordinates `key`.
   */
  callHere<Kind extends keyof Calls>(
    key: string,
    kind: Kind,
    request: Calls[Kind][0],
    options?: LocalCoordinatorCallOptions,
  ): Promise<Calls[Kind][1]> {
    const partition = this.partitionOf(key);
    if (partition !== undefined) return this.callShard(partition, kind, request, options);
    const message = `no broker coordinates the ${this.#options.names.key} yet: find its coordinator first (FindCoordinator)`;
    return Promise.reject(new ApiError('NOT_COORDINATOR', message));
  }

  /**
   * Calls the local coordinator that owns one partition of an internal topic, such as
   * `__consumer_offsets`. Rejects with NOT_COORDINATOR if another broker leads that partition.
   */
  callShard<Kind extends keyof Calls>(
    partition: number,
    kind: Kind,
    request: Calls[Kind][0],
    { onStart }: LocalCoordinatorCallOptions = {},
  ): Promise<Calls[Kind][1]> {
    return new Promise((resolve, reject) => {
      const asked: CoordinatorRequestOf<Calls> = { kind, request };
      const bytes = CALL_BYTES + (this.#options.sizeOf?.(asked) ?? 0);
      const forget = this.#host.call(partition, asked, bytes, (outcome) => {
        if ('response' in outcome) resolve(outcome.response);
        else reject(new ApiError(outcome.refusal.code, outcome.refusal.message));
      });
      if (forget !== undefined) onStart?.(forget);
    });
  }

  /** Like `callHere` for each request, but with one promise for all. A refused call has the result undefined. */
  callAllHere<Kind extends keyof Calls>(
    kind: Kind,
    requests: readonly Calls[Kind][0][],
    keyOf: (request: Calls[Kind][0]) => string,
  ): Promise<(Calls[Kind][1] | undefined)[]> {
    // Without the topic, the host refuses each call.
    const partitions = this.topic?.partitions.length ?? 1;
    return new Promise((resolve) => {
      const responses = requests.map((): Calls[Kind][1] | undefined => undefined);
      let left = requests.length;
      requests.forEach((request, at) => {
        const asked: CoordinatorRequestOf<Calls> = { kind, request };
        const bytes = CALL_BYTES + (this.#options.sizeOf?.(asked) ?? 0);
        this.#host.call(
          coordinatorPartitionOfGroup(keyOf(request), partitions),
          asked,
          bytes,
          (outcome) => {
            if ('response' in outcome) responses[at] = outcome.response;
            if (--left === 0) resolve(responses);
          },
        );
      });
    });
  }

  /**
   * Creates the internal topic. Rejects until enough brokers are up, rather than create it with a
   * lower replication factor than configured (KIP-115).
   */
  async #create(): Promise<LiveTopic> {
    const { internalTopics } = this.#deps;
    const { name } = this.#options.call;
    const { names, partitions, replicationFactor } = this.#options;
    const config = new Map([
      ['cleanup.policy', 'compact'],
      ['segment.bytes', String(this.#options.segmentBytes)],
      // Set the size limit explicitly: the cluster's default may be too low for a coordinator's
      // batches.
      ['max.message.bytes', String(COORDINATOR_BATCH_BYTES_MAX)],
      ...Object.entries(this.#options.topicConfig ?? {}),
    ]);
    const topic = { name, partitions, replicationFactor, config };
    this.#creating ??= internalTopics.ensure(topic).finally(() => (this.#creating = undefined));
    let reason = 'it was just created';
    let cause: ApiError | undefined;
    try {
      await this.#creating;
      const created = this.topic;
      if (created !== undefined) return created;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      [cause, reason] = [error, error.message];
      if (error.code === 'INVALID_REPLICATION_FACTOR') reason += ` (${names.replicationSetting})`;
    }
    const message = `${name}, the topic with the state of all ${names.feature}, is not available yet: ${reason}`;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', message, { cause });
  }
}

/**
 * Forwards admin calls of clients to the active controller, wherever it is. All calls are safe to
 * repeat. If the answer to an earlier attempt was lost, that attempt may have been carried out and
 * be the reason why a later one is refused ("the topic does not exist"): such a refusal is reported
 * as an unknown outcome.
 */
import { ApiError, errorCodeOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { brokerId, uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { Method } from '@relevo/base/ports';
import type {
  AlterBrokerSettings,
  AlterGroupConfig,
  AlterSecurity,
  AlterTopicConfig,
  CreatePartitionsAnswer,
  CreateTopic,
  CreateTopicAnswer,
  ElectPreferredAnswer,
  MoveOutcome,
} from '@relevo/controller/commands';
import {
  alterTopicConfigRequest,
  createPartitionsRequest,
  createTopicRequest,
  deleteTopicRequest,
  describeClusterRequest,
  electPreferredLeadersRequest,
  replicaAssignment,
  unregisterBrokerRequest,
} from '@relevo/rpc/gen/client/admin';
import type {
  AlterMovesRequest,
  CanStopRequest,
  CanStopResponse,
  DecommissionBrokerRequest,
  ListMovesResponse,
  MovePlan,
  RebalanceRequest,
  SetReplicationFactorRequest,
} from '@relevo/rpc/gen/client/moves';
import type { AddVoterRequest, RemoveVoterRequest } from '@relevo/rpc/gen/client/admin';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import { encodeRecords } from '../metadata/record-codec.ts';
import type { ControllerClient } from './controller-client.ts';
import type { ClusterDescription } from '../metadata/cluster-description.ts';

/** How long a call waits for an active controller. */
const DEADLINE_MS = 10_000;
/** Limit of one attempt; creating a large topic takes tens of milliseconds. */
const TRY_MS = 5000;
/** Describing the cluster changes nothing and takes milliseconds. Without a controller, the caller has its own answer. */
const DESCRIBE_LIMITS = { deadlineMs: 4000, tryMs: 1000 };
/** A plan for 100,000 replicas takes seconds, and a second attempt would begin it again. The SDK waits 15 s. */
const PLAN_LIMITS = { deadlineMs: 14_000, tryMs: 14_000 };

export type TopicToCreate = Omit<CreateTopic, 'kind' | 'seed'>;

export interface MorePartitions {
  readonly topic: string;
  /** The new total. */
  readonly partitions: number;
  /** Replicas of each new partition. Empty: the controller chooses. */
  readonly assignment: readonly (readonly BrokerId[])[];
}

/** It is one entry of the metadata log. */
const SECURITY_CHANGE_BYTES_MAX = 2 * 2 ** 20;

export class ControllerAdminClient {
  readonly #client: ControllerClient;

  constructor(client: ControllerClient) {
    this.#client = client;
  }

  async createTopic({
    topicId,
    assignment,
    internal,
    ...topic
  }: TopicToCreate): Promise<CreateTopicAnswer> {
    const request = createTopicRequest({
      ...topic,
      assignment: assignment.map((replicas) => replicaAssignment({ replicas })),
    });
    const answer = await this.#call(methods.createTopic, { request, topicId, internal });
    return { ...answer, topicId: uuid(answer.topicId) };
  }

  /** `topicId`: the id that the topic must have; undefined: any. */
  async deleteTopic(name: string, topicId?: Uuid): Promise<Uuid> {
    const request = deleteTopicRequest({ name, topicId: topicId ?? '' });
    return uuid((await this.#call(methods.deleteTopic, request)).topicId);
  }

  createPartitions({ assignment, ...what }: MorePartitions): Promise<CreatePartitionsAnswer> {
    const chosen = assignment.map((replicas) => replicaAssignment({ replicas }));
    const request = createPartitionsRequest({ ...what, assignment: chosen });
    return this.#call(methods.createPartitions, request);
  }

  async alterTopicConfig(change: Omit<AlterTopicConfig, 'kind'>): Promise<void> {
    await this.#call(methods.alterTopicConfig, alterTopicConfigRequest(change));
  }

  /** Returns an index of the metadata log that includes the change. */
  async alterGroupConfig({ group, ...change }: Omit<AlterGroupConfig, 'kind'>): Promise<number> {
    return (await this.#call(methods.alterGroupConfig, { groupId: group, ...change })).index;
  }

  /** Returns an index of the metadata log that includes the change. */
  async alterBrokerSettings(
    change: Pick<AlterBrokerSettings, 'brokerId' | 'set' | 'unset' | 'validateOnly'>,
  ): Promise<number> {
    return (await this.#call(methods.alterBrokerSettings, change)).index;
  }

  async alterSecurity(id: string, change: AlterSecurity['records']): Promise<void> {
    const records = encodeRecords(change);
    if (records.length > SECURITY_CHANGE_BYTES_MAX) {
      throw new ApiError(
        'INVALID_REQUEST',
        `a change has at most ${SECURITY_CHANGE_BYTES_MAX} bytes: use several requests`,
      );
    }
    await this.#call(methods.alterSecurity, { id, records });
  }

  describeCluster(): Promise<ClusterDescription> {
    return this.#call(methods.describeCluster, describeClusterRequest(), DESCRIBE_LIMITS);
  }

  /** `topic` empty: all topics; `partitions` empty: all of the topic. */
  async electPreferredLeaders(
    topic: string,
    partitions: readonly number[],
  ): Promise<ElectPreferredAnswer> {
    const request = electPreferredLeadersRequest({ topic, partitions });
    const { results } = await this.#call(methods.electPreferredLeaders, request);
    return {
      results: results.map(({ error, leader, ...rest }) => ({
        ...rest,
        error: errorCodeOf(error),
        leader: brokerId(leader),
      })),
    };
  }

  async alterMoves(request: AlterMovesRequest): Promise<readonly MoveOutcome[]> {
    const { results } = await this.#call(methods.alterMoves, request);
    return results.map((result) => ({ ...result, error: errorCodeOf(result.error) }));
  }

  setReplicationFactor(request: SetReplicationFactorRequest): Promise<MovePlan> {
    return this.#call(methods.setReplicationFactor, request);
  }

  listMoves(topics: readonly string[]): Promise<ListMovesResponse> {
    return this.#client.call(methods.listMoves, { topics }, { deadlineMs: DEADLINE_MS });
  }

  rebalance(request: RebalanceRequest): Promise<MovePlan> {
    return this.#call(methods.rebalance, request, PLAN_LIMITS);
  }

  decommissionBroker(request: DecommissionBrokerRequest): Promise<MovePlan> {
    return this.#repeated(methods.decommissionBroker, request);
  }

  canStop(request: CanStopRequest): Promise<CanStopResponse> {
    return this.#repeated(methods.canStop, request);
  }

  async unregisterBroker(id: BrokerId): Promise<void> {
    await this.#call(methods.unregisterBroker, unregisterBrokerRequest({ brokerId: id }));
  }

  async addVoter(voter: AddVoterRequest): Promise<void> {
    await this.#call(methods.addVoter, voter);
  }

  async removeVoter(voter: RemoveVoterRequest): Promise<void> {
    await this.#call(methods.removeVoter, voter);
  }

  /** The index in the metadata log up to which everything was committed before the call. */
  async committedIndex(deadlineMs: number): Promise<number> {
    const options = { deadlineMs };
    return (await this.#client.call(methods.getCommittedIndex, {}, options)).index;
  }

  /** For calls whose refusals an earlier attempt cannot have caused. */
  async #repeated<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
  ): Promise<Response> {
    const limits = { deadlineMs: DEADLINE_MS, tryMs: TRY_MS };
    return (await this.#client.attempt(method, request, limits)).response;
  }

  async #call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    limits: typeof DESCRIBE_LIMITS = { deadlineMs: DEADLINE_MS, tryMs: TRY_MS },
  ): Promise<Response> {
    let wasTried = false;
    const onTry = (attempt: number): void => void (wasTried = attempt > 0);
    try {
      return (await this.#client.attempt(method, request, { ...limits, onTry })).response;
    } catch (error) {
      throw wasTried ? unsure(error) : error;
    }
  }
}

/** Refusals that an earlier attempt of the same call may have caused. */
const MAY_BE_OWN_DOING: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'UNKNOWN_TOPIC_OR_PARTITION',
  'TOPIC_ALREADY_EXISTS',
  'INVALID_PARTITIONS',
  'BROKER_ID_NOT_REGISTERED',
  'DUPLICATE_VOTER',
  'VOTER_NOT_FOUND',
]);

function unsure(error: unknown): unknown {
  if (!(error instanceof ApiError) || !MAY_BE_OWN_DOING.has(error.code)) return error;
  const message =
    'an earlier attempt of this call got no answer and may have been carried out; the controller now ' +
    `says: ${error.message}. Check the result before you retry`;
  return new ApiError('REQUEST_TIMED_OUT', message, { cause: error });
}

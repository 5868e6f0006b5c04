/**
 * Forwards admin calls of clients to the active controller, wherever it is. All calls are safe to
 * repeat. If the answer to an earlier attempt was lost, that attempt may have been carried out and
 * be the reason why a later one is refused ("the topic does not exist"): such a refusal is reported
 * as an unknown outcome.
 *
 * A client's change takes an optimistic lock (a claim) on the resources that it changes (its
 * subjects). So a delayed change is dropped if a later request has already changed one of these
 * resources, as invariant K9 demands.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { brokerId, uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { Method, InjectableIoPorts } from '@relevo/base/ports';
import { lockKeysOf } from '@relevo/controller/cluster/claims';
import type { AdminChangeLockKey } from '@relevo/controller/cluster/claims';
import type {
  AlterBrokerSettings,
  AlterGroupConfig,
  AlterSecurity,
  AlterTopicConfig,
  CreatePartitionsAnswer,
  CreateTopic,
  CreateTopicAnswer,
  TopicDeletionRef,
  ElectPreferredAnswer,
  ReassignmentOutcome,
} from '@relevo/controller/commands';
import type { ClusterImage } from '@relevo/controller/image';
import type {
  MirrorCheckpointProposal,
  MirrorChange,
} from '@relevo/controller/mirrors/mirror-changes';
import type { SchemaChange, SchemaChangeAnswer } from '@relevo/controller/schemas/schema-commands';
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
  DegradeBrokerRequest,
  DegradeBrokerResponse,
  ListMovesResponse,
  MovePlan,
  PlanDecommissionRequest,
  RebalanceRequest,
  SetReplicationFactorRequest,
} from '@relevo/rpc/gen/client/moves';
import type { AddVoterRequest, RemoveVoterRequest } from '@relevo/rpc/gen/client/admin';
import { ControllerAdminService as methods } from '@relevo/rpc/gen/cluster/controller-admin';
import { encodeMetadataRecords } from '../metadata/record-codec.ts';
import { AdminChangeBatcher } from './change-batcher.ts';
import type { RequestArrival, StaleAdminRequestGuard } from './change-order.ts';
import { securityLockKeys, settingLockKeys } from './change-lock-keys.ts';
import type { AclFilterPrincipals } from './change-lock-keys.ts';
import type { ControllerAttemptOptions, ControllerClient } from './controller-client.ts';
import type { ClusterDescription } from '../metadata/cluster-description.ts';

/** How long a call waits for an active controller. */
const DEADLINE_MS = 10_000;
/** Timeout of one attempt of an admin call. Creating a large topic takes tens of milliseconds. */
const TRY_MS = 5000;
const LIMITS = { deadlineMs: DEADLINE_MS, tryMs: TRY_MS };
/**
 * Short timeouts for asking the controller to describe the cluster, which takes milliseconds. If no
 * controller answers, the broker describes the cluster from its own metadata.
 */
const DESCRIBE_LIMITS = { deadlineMs: 4000, tryMs: 1000 };
/**
 * Timeouts for planning a rebalance, with one long attempt: a plan for 100,000 replicas takes
 * seconds, and a second attempt would begin it again. The SDK waits 15 s.
 */
const PLAN_LIMITS = { deadlineMs: 14_000, tryMs: 14_000 };

/** Topic creations are sent to the controller in batches, except for topics with more partitions than this. */
const BATCHED_PARTITIONS_MAX = 100;
const BATCHED_BYTES_MAX = 4096;

export type TopicToCreate = Omit<CreateTopic, 'kind' | 'seed'>;

export interface PartitionsToCreate {
  readonly topic: string;
  /** The topic's total number of partitions after the change. */
  readonly partitions: number;
  /** Replicas of each new partition. Empty: the controller chooses. */
  readonly assignment: readonly (readonly BrokerId[])[];
}

/**
 * Limit for one encoded change of users, ACLs or quotas, which must be one entry of the metadata
 * log.
 */
const SECURITY_CHANGE_BYTES_MAX = 2 * 2 ** 20;

export interface ControllerAdminClientDeps
  extends Pick<InjectableIoPorts, 'crc32c'>, OverloadTimeoutScalerDeps {
  readonly image: () => ClusterImage;
  readonly order: StaleAdminRequestGuard;
}

interface Claim {
  /**
   * The resources that the admin request changes, such as `['topics', 'orders']`. The request fails
   * if a newer request has already changed one of them. Empty if no such check is needed.
   */
  readonly about: readonly AdminChangeLockKey[];
  /**
   * A label for the request's goal, such as "delete". Two calls of the same method with the same
   * label do not conflict, so they may apply in either order. Without a label, they must be
   * identical for that.
   */
  readonly intent?: string;
  /** Whether the change is cheap enough to be sent to the controller in a batch with others of the same request. */
  readonly isSmall?: boolean;
}

const NO_CLAIM: Claim = { about: [] };

export class ControllerAdminClient {
  readonly #client: ControllerClient;
  readonly #deps: ControllerAdminClientDeps;
  readonly #batches: AdminChangeBatcher;
  /**
   * Tells when the client's request arrived, and whether the client still waits. It is used to drop
   * delayed changes. Undefined for changes that the broker makes on its own behalf.
   */
  readonly #arrival: (() => RequestArrival) | undefined;

  constructor(
    client: ControllerClient,
    deps: ControllerAdminClientDeps,
    arrival?: () => RequestArrival,
    batches: AdminChangeBatcher = new AdminChangeBatcher(client),
  ) {
    this.#batches = batches;
    this.#client = client;
    this.#deps = deps;
    this.#arrival = arrival;
  }

  /**
   * Returns an admin client for the changes of one client request. If such a change is delayed, and
   * a later request changes the same resource first, the delayed change fails.
   */
  for({
    arrival,
  }: {
    readonly arrival?: (() => RequestArrival) | undefined;
  }): ControllerAdminClient {
    return new ControllerAdminClient(this.#client, this.#deps, arrival, this.#batches);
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
    const claim = {
      about: topic.validateOnly ? [] : [['topics', topic.name]],
      intent: 'create',
      isSmall: Math.max(topic.partitions, assignment.length) <= BATCHED_PARTITIONS_MAX,
    };
    const answer = await this.#call(methods.createTopic, { request, topicId, internal }, claim);
    return { ...answer, topicId: uuid(answer.topicId) };
  }

  /** Deletes a topic, and returns its id. If `topicId` is given, the topic must have that id. */
  async deleteTopic(name: string, topicId?: Uuid, purge = false): Promise<Uuid> {
    const request = deleteTopicRequest({ name, topicId: topicId ?? '', purge });
    const about = ['topics', 'partitions', 'replicas', 'settings/topic'].map((part) => [
      part,
      name,
    ]);
    const claim = { about, intent: 'delete', isSmall: true };
    return uuid((await this.#call(methods.deleteTopic, request, claim)).topicId);
  }

  async restoreTopic(deletion: TopicDeletionRef, name: string): Promise<void> {
    const claim = {
      about: [
        ['topics', name],
        ['deleted', deletion.topicId],
      ],
    };
    await this.#call(methods.restoreTopic, { ...deletion, name }, claim);
  }

  async purgeTopic(deletion: TopicDeletionRef): Promise<void> {
    await this.#call(
      methods.purgeTopic,
      { ...deletion, name: '' },
      { about: [['deleted', deletion.topicId]] },
    );
  }

  createPartitions({ assignment, ...what }: PartitionsToCreate): Promise<CreatePartitionsAnswer> {
    const chosen = assignment.map((replicas) => replicaAssignment({ replicas }));
    const request = createPartitionsRequest({ ...what, assignment: chosen });
    const claim = { about: [['partitions', what.topic]], intent: 'grow' };
    return this.#call(methods.createPartitions, request, claim);
  }

  async alterTopicConfig(change: Omit<AlterTopicConfig, 'kind'>): Promise<void> {
    const about = settingLockKeys(['topic', change.topic], change);
    await this.#call(methods.alterTopicConfig, alterTopicConfigRequest(change), { about });
  }

  /** Changes a group's settings. Returns an index of the metadata log that includes the change. */
  async alterGroupConfig({ group, ...change }: Omit<AlterGroupConfig, 'kind'>): Promise<number> {
    const about = settingLockKeys(['group', group], change);
    return (await this.#call(methods.alterGroupConfig, { groupId: group, ...change }, { about }))
      .index;
  }

  /**
   * Changes dynamic broker settings. Returns an index of the metadata log that includes the change.
   */
  async alterBrokerSettings(
    change: Pick<AlterBrokerSettings, 'brokerId' | 'set' | 'unset' | 'validateOnly'>,
  ): Promise<number> {
    const about = change.validateOnly ? [] : settingLockKeys(['node', change.brokerId], change);
    return (await this.#call(methods.alterBrokerSettings, change, { about })).index;
  }

  async alterSecurity(
    id: string,
    change: AlterSecurity['records'],
    { searched = [], createOnly = false }: SecurityChangeOptions = {},
  ): Promise<void> {
    const records = encodeMetadataRecords(change);
    if (records.length > SECURITY_CHANGE_BYTES_MAX) {
      throw new ApiError(
        'INVALID_REQUEST',
        `a change has at most ${SECURITY_CHANGE_BYTES_MAX} bytes: use several requests`,
      );
    }
    // Changes with the same intent do not lock each other out.
    const removes = change.every((one) => one.kind === 'userDeletion' || one.removed);
    const creates = createOnly && change.every(({ kind }) => kind === 'userCredential');
    const intent = removes ? 'remove' : creates ? 'create' : id;
    await this.#call(
      methods.alterSecurity,
      { id, records, createOnly },
      { about: securityLockKeys(change, searched), intent },
    );
  }

  alterSchemas(request: SchemaChange): Promise<SchemaChangeAnswer> {
    const { subject, change } = request;
    const claim =
      change.case === 'settings'
        ? {
            about: [...change.value.values.keys()].map((name) => [
              'settings',
              'subject',
              name,
              subject,
            ]),
          }
        : { about: [['schemas', subject]], intent: change.case ?? '' };
    return this.#send(methods.alterSchemas, request, claim);
  }

  /** Changes a mirror. Returns an index of the metadata log that includes the change. */
  async alterMirror(change: MirrorChange): Promise<number> {
    // A change of kind `moment` updates the offsets from which a mirror would fail over. It needs
    // no optimistic lock: it has a version number, by which the controller refuses outdated
    // updates.
    const claim =
      change.change.case === 'moment'
        ? NO_CLAIM
        : { about: [['mirrors', change.name]], intent: change.id };
    return (await this.#send(methods.alterMirror, change, claim)).index;
  }

  /**
   * Asks the controller to store checkpoints of mirrored partitions. Returns an index of the
   * metadata log. To see which checkpoints were accepted, read the metadata once it has reached
   * that index.
   */
  async commitCheckpoints(proposals: readonly MirrorCheckpointProposal[]): Promise<number> {
    return (await this.#send(methods.commitCheckpoints, { proposals }, NO_CLAIM)).index;
  }

  /**
   * Asks the controller to describe the cluster. The timeouts grow, up to a limit, while this node
   * is overloaded, because a timeout would wrongly tell the user that the cluster has no
   * controller.
   */
  describeCluster(): Promise<ClusterDescription> {
    const limits = {
      deadlineMs: Math.min(
        overloadAdjustedTimeoutMs(this.#deps, DESCRIBE_LIMITS.deadlineMs),
        DEADLINE_MS,
      ),
      tryMs: Math.min(overloadAdjustedTimeoutMs(this.#deps, DESCRIBE_LIMITS.tryMs), TRY_MS),
    };
    return this.#call(methods.describeCluster, describeClusterRequest(), NO_CLAIM, limits);
  }

  /**
   * Elects the preferred leaders. An empty `topic` means all topics, and empty `partitions` means
   * all partitions of the topic.
   */
  async electPreferredLeaders(
    topic: string,
    partitions: readonly number[],
  ): Promise<ElectPreferredAnswer> {
    const request = electPreferredLeadersRequest({ topic, partitions });
    const { results } = await this.#call(methods.electPreferredLeaders, request, NO_CLAIM);
    return {
      results: results.map(({ error, leader, ...rest }) => ({
        ...rest,
        error: errorCodeFromWireNumber(error),
        leader: brokerId(leader),
      })),
    };
  }

  async alterMoves(request: AlterMovesRequest): Promise<readonly ReassignmentOutcome[]> {
    const about = request.partitions.map(({ topic, partition }) => ['replicas', topic, partition]);
    const { results } = await this.#call(methods.alterMoves, request, { about });
    return results.map((result) => ({ ...result, error: errorCodeFromWireNumber(result.error) }));
  }

  setReplicationFactor(request: SetReplicationFactorRequest): Promise<MovePlan> {
    const about = [['replicas', request.topic]];
    return this.#call(methods.setReplicationFactor, request, { about });
  }

  listMoves(topics: readonly string[]): Promise<ListMovesResponse> {
    return this.#client.call(methods.listMoves, { topics }, { deadlineMs: DEADLINE_MS });
  }

  rebalance(request: RebalanceRequest): Promise<MovePlan> {
    const about = request.execute || request.cancel ? [['rebalance']] : [];
    return this.#call(methods.rebalance, request, { about }, PLAN_LIMITS);
  }

  decommissionBroker(request: DecommissionBrokerRequest): Promise<MovePlan> {
    return this.#send(methods.decommissionBroker, request, claimOfNode(request.brokerId));
  }

  degradeBroker(request: DegradeBrokerRequest): Promise<DegradeBrokerResponse> {
    return this.#call(methods.degradeBroker, request, claimOfNode(request.brokerId));
  }

  planDecommission(request: PlanDecommissionRequest): Promise<MovePlan> {
    return this.#send(methods.planDecommission, request, NO_CLAIM);
  }

  canStop(request: CanStopRequest): Promise<CanStopResponse> {
    return this.#send(methods.canStop, request, NO_CLAIM);
  }

  async unregisterBroker(id: BrokerId): Promise<void> {
    await this.#call(
      methods.unregisterBroker,
      unregisterBrokerRequest({ brokerId: id }),
      claimOfNode(id),
    );
  }

  async addVoter(voter: AddVoterRequest): Promise<void> {
    await this.#call(methods.addVoter, voter, claimOfNode(voter.nodeId));
  }

  async removeVoter(voter: RemoveVoterRequest): Promise<void> {
    await this.#call(methods.removeVoter, voter, claimOfNode(voter.nodeId));
  }

  /** Asks the active controller for the current commit index of the metadata log. */
  async committedIndex(deadlineMs: number): Promise<number> {
    const options = { deadlineMs };
    return (await this.#client.call(methods.getCommittedIndex, {}, options)).index;
  }

  /**
   * Sends a request to the controller, with an optimistic lock on the resources that it changes. If
   * a response is lost, the retry may fail with an error such as TOPIC_ALREADY_EXISTS. This method
   * throws that error as it is, while `#call` reports the outcome as unknown.
   */
  async #send<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    { about, intent, isSmall = false }: Claim,
    limits: ControllerAttemptOptions = LIMITS,
  ): Promise<Response> {
    const { order, crc32c } = this.#deps;
    const arrival = this.#arrival;
    const { path } = method;
    const options = { ...limits, path };
    if (arrival === undefined || about.length === 0)
      return this.#client.call(method, request, options);
    const bytes = method.request.encode(request).slice();
    const digest = crc32c(utf8Encode(`${path} ${intent ?? crc32c(bytes)}`));
    const change = { path, request: bytes, subjects: lockKeysOf(about), digest };
    const isBatched = isSmall && bytes.length <= BATCHED_BYTES_MAX;
    // The controller numbers all admin changes. It refuses this request if one of its resources was
    // last changed with a number above `after`. If that other change came before this request
    // arrived, it is harmless, so retry with a higher `after`. Starting at 0 can cost an extra
    // round trip. That is intended: it gives this broker time to notice if the client has cancelled
    // the request.
    for (let after = 0; ;) {
      const attempt = { ...change, after };
      const answer = await (isBatched
        ? this.#batches.send(arrival, { change: attempt, options })
        : this.#client.call(methods.changeInOrder, attempt, options));
      if (answer.conflict === 0) {
        order.forwarded(arrival(), answer.sequence);
        return method.response.decode(answer.response);
      }
      if (!order.mayFollow(arrival(), answer.conflict)) throw overtaken();
      after = answer.sequence;
    }
  }

  async #call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    claim: Claim,
    limits: ControllerAttemptOptions = LIMITS,
  ): Promise<Response> {
    let wasTried = false;
    const onTry = (attempt: number): void => void (wasTried ||= attempt > 0);
    try {
      return await this.#send(method, request, claim, { ...limits, onTry });
    } catch (error) {
      throw wasTried ? unsure(error) : error;
    }
  }
}

export interface SecurityChangeOptions {
  readonly searched?: AclFilterPrincipals;
  /** Refuses the change if it would replace a user's password. */
  readonly createOnly?: boolean;
}

const claimOfNode = (id: number): Claim => ({ about: [['nodes', id]] });

/**
 * The error for an admin request that was delayed until a newer one had changed the same resource.
 * Its code, REQUEST_TIMED_OUT, is retriable, and leaves open whether an earlier attempt took
 * effect.
 */
const overtaken = (): ApiError =>
  new ApiError(
    'REQUEST_TIMED_OUT',
    'the request was delayed, and another change of the same thing has overtaken it: check the present state ' +
      'before you retry',
  );

/** Errors that a retry can get because an earlier attempt has succeeded, although its response was lost. */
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

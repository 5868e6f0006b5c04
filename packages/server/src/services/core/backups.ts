/** Restore points and the state of the archive. It checks rights and audits; the active controller does the work. */
import { checkedUuid } from '@relevo/base/checked-ids';
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { Method, Ports } from '@relevo/base/ports';
import { ARCHIVE_LEVEL, METADATA_VERSION, levelOf } from '@relevo/controller/features';
import { checkNameLength } from '@relevo/controller/topic-names';
import { describeArchiveResponse, topicPointsResponse } from '@relevo/rpc/gen/client/backups';
import type * as wire from '@relevo/rpc/gen/client/backups';
import { ArchiveControllerService as methods } from '@relevo/rpc/gen/cluster/archive';
import { checkDeletionEnabled } from '../../config/deletion-switch.ts';
import type { ControllerClient } from '../../lifecycle/controller-client.ts';
import type { Caller } from './caller.ts';
import type { TopicUndoDeps } from './topic-undo.ts';

export interface BackupsDeps
  extends Omit<TopicUndoDeps, 'controller'>, Pick<Ports, 'clock' | 'random'> {
  readonly client: ControllerClient;
}

/** No attempt begins later, so that a change does not start long after its client has given up. */
const SEARCH_MS = 10_000;
/** Limit of an attempt that works with the store. */
const WORK_MS = 30 * 60_000;

export class Backups {
  readonly #deps: BackupsDeps;

  constructor(deps: BackupsDeps) {
    this.#deps = deps;
  }

  /** Has only the topics that the caller may describe. Without the right on the cluster, it has nothing else. */
  async describe(caller: Caller): Promise<wire.DescribeArchiveResponse> {
    const { access } = this.#deps;
    if (!(await this.#hasStore())) return describeArchiveResponse();
    const state = await this.#forward(methods.describeArchive, {}, SEARCH_MS);
    const topics = state.topics.filter(({ topic }) =>
      access.allows(caller, 'describeTopic', 'topic', topic),
    );
    if (access.allows(caller, 'describeBackups', 'cluster')) return { ...state, topics };
    return describeArchiveResponse({ store: state.store && '(hidden)', topics });
  }

  async list(caller: Caller): Promise<wire.ListPointsResponse> {
    this.#deps.access.check(caller, 'describeBackups', 'cluster');
    return this.#forward(methods.listPoints, {});
  }

  async create(caller: Caller): Promise<wire.RestorePoint> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    return access.audited(caller, 'createPoint', {}, this.#forward(methods.createPoint, {}));
  }

  /** It downloads the whole point, which costs money, so the right to describe is not enough. */
  async verify(
    caller: Caller,
    request: wire.VerifyPointRequest,
  ): Promise<wire.VerifyPointResponse> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    const step = this.#forward(methods.verifyPoint, request);
    if (request.cursor !== '') return step;
    return access.audited(caller, 'verifyPoint', { point: request.point }, step);
  }

  /** It brings back users, rules, quotas and settings, so it needs the rights to change them. */
  async restoreCluster(
    caller: Caller,
    request: wire.RestoreClusterRequest,
  ): Promise<wire.RestoreClusterResponse> {
    const { access, admin } = this.#deps;
    for (const operation of ['alterBackups', 'alterRights', 'alterSettings'] as const)
      access.check(caller, operation, 'cluster');
    // The audit log names the point that `latest` stood for.
    const details = { ...request };
    const restoring = this.#forward(methods.restoreCluster, request).then((answer) => {
      details.point = answer.point?.id ?? request.point;
      return answer;
    });
    const restored = await access.audited(caller, 'restoreCluster', details, restoring);
    if (!request.validateOnly)
      await admin.untilImage(({ archive }) => archive?.restoredFrom === details.point);
    return restored;
  }

  async restoreTopic(
    caller: Caller,
    request: wire.RestoreTopicAtRequest,
  ): Promise<wire.RestoredPointTopic> {
    const { access, admin, random } = this.#deps;
    const { point, topic } = request;
    const newName = request.newName || topic;
    checkNameLength(topic);
    access.check(caller, 'restoreTopic', 'topic', topic);
    admin.checkCreates(caller, newName);
    const topicId =
      request.topicId === '' ? uuidFromBytes(random.bytes(16)) : checkedUuid(request.topicId);
    const count = access.beginMutation(caller);
    const details = { point, name: topic, newName, topicId };
    const restoring = this.#forward(methods.restoreTopicAt, {
      point,
      topic,
      newName,
      topicId,
    }).then((answer) => {
      details.point = answer.point;
      return answer;
    });
    const restored = await access.audited(caller, 'restoreTopicAt', details, restoring);
    count(restored.partitions);
    await admin.untilImage(({ topicsById }) => topicsById.has(topicId));
    return restored;
  }

  /** Whoever may purge a topic may learn where its records remain. */
  async topicPoints(caller: Caller, topic: string): Promise<wire.TopicPointsResponse> {
    this.#checkDeletes(caller, topic);
    if (!(await this.#hasStore())) return topicPointsResponse();
    return this.#forward(methods.listTopicPoints, { topic });
  }

  async eraseTopic(caller: Caller, topic: string): Promise<wire.TopicPointsResponse> {
    const { access, settings } = this.#deps;
    this.#checkDeletes(caller, topic);
    access.check(caller, 'alterBackups', 'cluster');
    checkDeletionEnabled(settings.current);
    return access.audited(
      caller,
      'eraseTopic',
      { name: topic },
      this.#forward(methods.eraseTopic, { topic }),
    );
  }

  async reset(caller: Caller): Promise<wire.ResetArchiveResponse> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    return access.audited(caller, 'resetArchive', {}, this.#forward(methods.resetArchive, {}));
  }

  #checkDeletes(caller: Caller, topic: string): void {
    const { access } = this.#deps;
    checkNameLength(topic);
    if (!access.holdsOnCluster(caller, 'deleteTopic'))
      access.check(caller, 'deleteTopic', 'topic', topic);
  }

  async #hasStore(): Promise<boolean> {
    const { image, settings } = this.#deps;
    return (
      image().archive !== undefined ||
      (settings.current['archive.store'] !== '' && this.#hasLevel())
    );
  }

  async #hasLevel(): Promise<boolean> {
    const { image, standing } = this.#deps;
    const level = (): number => levelOf(image().features, METADATA_VERSION);
    if (level() < ARCHIVE_LEVEL) await standing.untilCurrent();
    return level() >= ARCHIVE_LEVEL;
  }

  async #forward<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    tryMs = WORK_MS,
  ): Promise<Response> {
    const { client, clock } = this.#deps;
    if (!(await this.#hasLevel())) {
      const message = `backups need ${METADATA_VERSION} ${ARCHIVE_LEVEL}: upgrade all nodes, and remove metadata.version.max if it is set`;
      throw new ApiError('UNSUPPORTED_VERSION', message);
    }
    const endMs = clock.monotonicMs() + SEARCH_MS;
    const onTry = (): void => {
      if (clock.monotonicMs() < endMs) return;
      const message =
        'the active controller did not answer: check that a majority of the controllers is running';
      throw new ApiError('REQUEST_TIMED_OUT', message);
    };
    return (await client.attempt(method, request, { deadlineMs: tryMs, tryMs, onTry })).response;
  }
}

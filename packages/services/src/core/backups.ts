/**
 * The admin calls for restore points and the state of the archive. This service checks rights and
 * audits; the active controller does the work.
 */
import { checkedUuid } from '@relevo/base/checked-ids';
import { ApiError } from '@relevo/base/errors';
import { uuidFromBytes } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { forbiddenSchemaContexts } from '@relevo/controller/schemas/contexts';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import { checkTopicDeletionEnabled } from '@relevo/node/config/deletion-switch';
import {
  ArchiveAdminRequestForwarder,
  EMPTY_DESCRIBE_ARCHIVE_RESPONSE,
} from '@relevo/node/lifecycle/admin-archive';
import type { ArchiveAdminRequestForwarderDeps } from '@relevo/node/lifecycle/admin-archive';
import type { Caller } from './caller.ts';
import { subjectReadCheckFor } from './schema-rights.ts';
import type { DeletedTopicServiceDeps } from './deleted-topic-service.ts';

export type BackupServiceDeps = Pick<DeletedTopicServiceDeps, 'access' | 'admin'> &
  Pick<InjectableIoPorts, 'random'> &
  ArchiveAdminRequestForwarderDeps;

type RequestOf<Call extends keyof ArchiveAdminRequestForwarder> = Parameters<
  ArchiveAdminRequestForwarder[Call]
>[0];
type AnswerOf<Call extends keyof ArchiveAdminRequestForwarder> = ReturnType<
  ArchiveAdminRequestForwarder[Call]
>;

export class BackupService {
  readonly #deps: BackupServiceDeps;
  readonly #controller: ArchiveAdminRequestForwarder;

  constructor(deps: BackupServiceDeps) {
    this.#deps = deps;
    this.#controller = new ArchiveAdminRequestForwarder(deps);
  }

  /**
   * Returns the status of backups in the object store. It lists only topics that the caller may
   * describe, and includes cluster-wide details only if the caller is authorized on the cluster.
   */
  async describe(caller: Caller): AnswerOf<'describeArchive'> {
    const { access } = this.#deps;
    const state = await this.#controller.describeArchive();
    const topics = state.topics.filter(({ topic }) =>
      access.allows(caller, 'describeTopic', 'topic', topic),
    );
    if (access.allows(caller, 'describeBackups', 'cluster')) return { ...state, topics };
    return { ...EMPTY_DESCRIBE_ARCHIVE_RESPONSE, store: state.store && '(hidden)', topics };
  }

  async list(caller: Caller): AnswerOf<'listPoints'> {
    this.#deps.access.check(caller, 'describeBackups', 'cluster');
    return this.#controller.listPoints();
  }

  async create(caller: Caller, allowPartial = false): AnswerOf<'createPoint'> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    return access.audited(
      caller,
      'createPoint',
      {},
      this.#controller.createPoint({ allowPartial }),
    );
  }

  /** Verifies the next part of a backup. It needs the Alter permission, because the downloads cost money. */
  async verify(caller: Caller, request: RequestOf<'verifyPoint'>): AnswerOf<'verifyPoint'> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    const step = this.#controller.verifyPoint(request);
    if (request.cursor !== '') return step;
    return access.audited(caller, 'verifyPoint', { point: request.point }, step);
  }

  /**
   * Restores the cluster from a restore point. That brings back users, ACLs, quotas and settings,
   * so the caller needs the rights to change them.
   */
  async restoreCluster(
    caller: Caller,
    request: RequestOf<'restoreCluster'>,
  ): AnswerOf<'restoreCluster'> {
    const { access, admin } = this.#deps;
    for (const operation of ['alterBackups', 'alterRights', 'alterSettings'] as const)
      access.check(caller, operation, 'cluster');
    // Copy the request for the audit log, so that the restore point `latest` can be replaced by its
    // actual id once that is known.
    const details = { ...request };
    const restoring = this.#controller.restoreCluster(request).then((answer) => {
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
    request: Omit<RequestOf<'restoreTopicAt'>, 'closedContexts'>,
  ): AnswerOf<'restoreTopicAt'> {
    const { access, admin, random, image } = this.#deps;
    const { topic, groups, acceptLoss } = request;
    const newName = request.newName || topic;
    checkTopicNameLength(topic);
    access.check(caller, 'restoreTopic', 'topic', topic);
    admin.checkCreates(caller, newName);
    if (!['', 'point', 'none'].includes(groups))
      throw new ApiError('INVALID_REQUEST', 'groups must be "point" or "none"');
    if (groups === 'point' && newName !== topic) {
      const message = 'a restore under another name moves no groups: leave out the option "groups"';
      throw new ApiError('INVALID_REQUEST', message);
    }
    const plan = groups === 'point' ? await this.#controller.planTopicRestore(request) : undefined;
    for (const { name, offsets } of plan?.readers ?? [])
      if (offsets.length > 0 && !access.allows(caller, 'commitOffsets', 'group', name)) {
        const message = `moving the groups and queues of "${topic}" needs the right "read" on each of them: ask an operator for it`;
        throw new ApiError('GROUP_AUTHORIZATION_FAILED', message);
      }
    const point = plan?.point ?? request.point;
    const topicId =
      request.topicId === '' ? uuidFromBytes(random.bytes(16)) : checkedUuid(request.topicId);
    // Only the controller reads the topic's settings in the backup, so it compares the context.
    const closed =
      newName === topic
        ? []
        : forbiddenSchemaContexts(image(), newName, subjectReadCheckFor(access, caller));
    const count = access.beginMutation(caller);
    const details = { point, name: topic, newName, topicId, ...(groups !== '' && { groups }) };
    const restoring = this.#controller
      .restoreTopicAt({
        point,
        topic,
        newName,
        topicId,
        groups,
        closedContexts: [...closed],
        acceptLoss,
      })
      .then((answer) => {
        details.point = answer.point;
        return answer;
      });
    const restored = await access.audited(caller, 'restoreTopicAt', details, restoring);
    count(restored.partitions);
    await admin.untilImage(({ topicsById }) => topicsById.has(checkedUuid(restored.topicId)));
    return restored;
  }

  /**
   * Previews where a point has a topic's groups and queues, which needs the rights of the restore.
   * Those that the caller may not describe appear as "(hidden)".
   */
  async planTopicRestore(
    caller: Caller,
    request: RequestOf<'planTopicRestore'>,
  ): AnswerOf<'planTopicRestore'> {
    const { access, admin } = this.#deps;
    checkTopicNameLength(request.topic);
    access.check(caller, 'restoreTopic', 'topic', request.topic);
    admin.checkCreates(caller, request.topic);
    const plan = await this.#controller.planTopicRestore(request);
    const readers = plan.readers.map((reader) =>
      access.allows(caller, 'fetchOffsets', 'group', reader.name)
        ? reader
        : { name: '(hidden)', isQueue: false, offsets: [] },
    );
    return { ...plan, readers };
  }

  /** Lists the backups that still hold records of a permanently deleted topic. Needs permission to delete the topic. */
  async topicPoints(caller: Caller, topic: string): AnswerOf<'listTopicPoints'> {
    this.#deps.admin.authorizeTopicDeletion(caller, topic);
    return this.#controller.listTopicPoints({ topic });
  }

  async eraseTopic(caller: Caller, topic: string): AnswerOf<'eraseTopic'> {
    const { access, settings } = this.#deps;
    this.#deps.admin.authorizeTopicDeletion(caller, topic);
    access.check(caller, 'alterBackups', 'cluster');
    checkTopicDeletionEnabled(settings.current);
    return access.audited(
      caller,
      'eraseTopic',
      { name: topic },
      this.#controller.eraseTopic({ topic }),
    );
  }

  /** Lists the offset ranges that `relevo backup reset` would lose. Unauthorized topics appear as "(hidden)". */
  async planReset(caller: Caller): AnswerOf<'planReset'> {
    const { access } = this.#deps;
    access.check(caller, 'describeBackups', 'cluster');
    const { losses } = await this.#controller.planReset();
    const hidden = { topic: '(hidden)', partition: 0, startOffset: 0, endOffset: -1 };
    return {
      losses: losses.map((loss) =>
        access.allows(caller, 'describeTopic', 'topic', loss.topic) ? loss : hidden,
      ),
    };
  }

  async reset(caller: Caller, request: RequestOf<'resetArchive'>): AnswerOf<'resetArchive'> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    return access.audited(caller, 'resetArchive', request, this.#controller.resetArchive(request));
  }

  async keepFolder(caller: Caller, request: RequestOf<'keepFolder'>): AnswerOf<'keepFolder'> {
    const { access } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    return access.audited(caller, 'keepFolder', request, this.#controller.keepFolder(request));
  }

  async folders(caller: Caller): AnswerOf<'listFolders'> {
    this.#deps.access.check(caller, 'describeBackups', 'cluster');
    return this.#controller.listFolders();
  }

  async release(caller: Caller, request: RequestOf<'releaseFolder'>): AnswerOf<'releaseFolder'> {
    const { access, settings } = this.#deps;
    access.check(caller, 'alterBackups', 'cluster');
    checkTopicDeletionEnabled(settings.current);
    return access.audited(
      caller,
      'releaseFolder',
      request,
      this.#controller.releaseFolder(request),
    );
  }
}

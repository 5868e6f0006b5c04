/** `admin.backups`: restore points, and the state of the archive. */
import { assert } from '@relevo/base/assert';
import { uuidFromBytes } from '@relevo/base/ids';
import type { Acl } from '@relevo/base/rights';
import { BackupsService as methods } from '@relevo/rpc/gen/client/backups';
import type * as wire from '@relevo/rpc/gen/client/backups';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { checkFunction, checkedBoolean, checkedString } from '@relevo/client-connection/options';
import { pollUntilDone } from '@relevo/client-connection/waiting';
import type { AdminRpcCaller } from './admin-rpc-caller.ts';
import { checkAdminCallOptions, checkTopicNameIsString } from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';
import type { GroupsAdminRpcCall } from './groups-admin.ts';

export type ArchiveStatus = wire.DescribeArchiveResponse;
export type RestorePoint = wire.RestorePoint;
export type ListedPoints = wire.ListPointsResponse;
export type RestoredPointTopic = wire.RestoredPointTopic;
export type TopicRestorePlan = wire.TopicRestorePlan;
export type ClusterFolder = wire.ClusterFolder;
export type RemoteOnlyRecords = wire.RemoteOnlyRecords;
export type TopicPoints = wire.TopicPointsResponse;

export interface PointCreationOptions extends AdminCallOptions {
  /** Succeed even if some partitions have no leader; the result lists them in `stalePartitions`. Default: false. */
  readonly allowPartial?: boolean;
}

export interface ArchiveResetOptions extends AdminCallOptions {
  /** Reset even if records are lost that exist only in the object store (see `planReset`). Default: false. */
  readonly acceptLoss?: boolean;
}

export interface FolderReleaseOptions extends AdminCallOptions {
  /** A dry run: report the risks of deleting the cluster's backups, but delete nothing. Default: false. */
  readonly validateOnly?: boolean;
}

export interface FolderKeepOptions extends AdminCallOptions {
  /** Only tell what would be done. Default: false. */
  readonly validateOnly?: boolean;
}

export type KeptFolder = wire.KeepFolderResponse;

export interface ReleasedFolder extends wire.ReleaseFolderResponse {
  readonly folder: ClusterFolder;
}

export interface PointCheck {
  readonly point: RestorePoint;
  /** The bytes verified so far. At the end, this is close to `point.bytes`. */
  readonly checkedBytes: number;
  /** Describes each backup object that is damaged or missing in the object store. */
  readonly problems: readonly string[];
}

export interface PointCheckOptions extends AdminCallOptions {
  /** Called repeatedly during the verification, with the totals so far. */
  readonly onProgress?: (check: PointCheck) => void;
}

export interface RestoreProgress {
  readonly partitions: number;
  /** The number of partitions that are still being restored, and do not serve clients yet. */
  readonly restoringPartitions: number;
  /** The current errors of backups and tiered storage. The cluster keeps retrying. */
  readonly problems: readonly string[];
}

export interface PointRestoreOptions extends AdminCallOptions {
  /** Restore the rest if objects of the point are missing, instead of rejecting with POLICY_VIOLATION. Default: false. */
  readonly acceptLoss?: boolean;
  /** Wait until all partitions serve clients, without a limit unless `timeoutMs` is given. Default: true. */
  readonly wait?: boolean;
  /** Called about twice a second while the call waits for the restored partitions. */
  readonly onProgress?: (progress: RestoreProgress) => void;
}

export interface ClusterRestoreOptions extends PointRestoreOptions {
  /** Only tell what would be restored. Default: false. */
  readonly validateOnly?: boolean;
}

export interface PointTopicOptions extends PointRestoreOptions {
  /** The name that the topic had at the restore point. */
  readonly topic: string;
  /** The name of the new topic. Default: the value of `topic`. */
  readonly as?: string | undefined;
  /**
   * Where the topic's groups and queues go on; `planTopicRestore` lists them. With `point`, they are
   * put back to the point. With `none`, each starts where its `from` says. Under the original name
   * this is required if there are any, and under another name none is moved.
   */
  readonly groups?: 'point' | 'none' | undefined;
}

export interface RestoredCluster extends wire.RestoreClusterResponse {
  readonly point: RestorePoint;
  readonly acls: readonly Acl[];
}

const WORK_MS = 30 * 60_000;

/**
 * A `point` argument is the id of a restore point, or `latest`. `timeoutMs` limits each request of
 * a call (default: 30 minutes, except for `status`). Calls reject with ARCHIVE_UNAVAILABLE if the
 * object store fails. If none is set up, all but `status` and `topicPoints` reject with
 * INVALID_CONFIG.
 */
export class BackupsAdmin {
  readonly #calls: AdminRpcCaller;
  readonly #ports: ClientPorts;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller, ports: ClientPorts) {
    this.#calls = calls;
    this.#ports = ports;
  }

  /** Returns the latest restore point, current errors and each topic's size. `store` is empty if none is set up. */
  async status(options: AdminCallOptions = {}): Promise<ArchiveStatus> {
    checkAdminCallOptions('call of backups.status', options);
    return this.#calls.read(methods.describeArchive, {}, 'describing the archive', options);
  }

  /** Lists the restore points of all clusters that use the object store, oldest first. */
  async list(options: AdminCallOptions = {}): Promise<ListedPoints> {
    checkAdminCallOptions('call of backups.list', options);
    return this.#call(methods.listPoints, {}, 'listing the restore points', options);
  }

  /** Creates a restore point with everything that was acknowledged with acks=all before the call. */
  async create(options: AdminCallOptions | PointCreationOptions = {}): Promise<RestorePoint> {
    checkAdminCallOptions('call of backups.create', options, { allowPartial: true });
    const allowPartial = checkedBoolean(
      'allowPartial',
      'allowPartial' in options && (options.allowPartial ?? false),
    );
    return this.#call(methods.createPoint, { allowPartial }, 'making a restore point', options);
  }

  /** Makes the cluster download and check all records of a restore point. Damage is reported in `problems`. */
  async verify(point: string, options: PointCheckOptions = {}): Promise<PointCheck> {
    checkAdminCallOptions('call of backups.verify', options, { onProgress: true });
    checkFunction('onProgress', options.onProgress);
    let request = { point: checkedString('point', point), cursor: '' };
    let check: PointCheck | undefined;
    do {
      const step = await this.#call(methods.verifyPoint, request, 'verifying the point', options);
      assert(step.point !== undefined, 'the answer names its point');
      check = {
        point: step.point,
        checkedBytes: (check?.checkedBytes ?? 0) + step.checkedBytes,
        problems: [...(check?.problems ?? []), ...step.problems],
      };
      options.onProgress?.(check);
      request = { point: step.point.id, cursor: step.cursor };
    } while (request.cursor !== '');
    return check;
  }

  /**
   * Restores a whole restore point into this cluster, which must have no topics. Older records are
   * not downloaded: brokers read them from the object store on demand. A repetition goes on where
   * the first call has stopped.
   */
  async restoreCluster(
    point: string,
    options: ClusterRestoreOptions = {},
  ): Promise<RestoredCluster> {
    checkRestore('restoreCluster', point, options, { validateOnly: true });
    const validateOnly = checkedBoolean('validateOnly', options.validateOnly ?? false);
    const what = 'restoring the cluster';
    // Find the id of the latest restore point with a dry run. Only a restore by id is safe to
    // retry.
    if (point === 'latest' && !validateOnly) {
      const plan = await this.restoreCluster(point, { ...options, validateOnly: true });
      return this.restoreCluster(plan.point.id, options);
    }
    const request = { point, validateOnly, acceptLoss: options.acceptLoss ?? false };
    const answer = await this.#call(methods.restoreCluster, request, what, options);
    assert(answer.point !== undefined, 'the answer names its point');
    if (!validateOnly) await this.#untilLoaded(answer.topics, options);
    return { ...answer, point: answer.point, acls: answer.acls as readonly Acl[] };
  }

  /**
   * Creates a topic with the records and settings that `topic` had at one of this cluster's restore
   * points. Rejects with TOPIC_ALREADY_EXISTS if the name is taken, except by the same restore.
   */
  async restoreTopic(point: string, options: PointTopicOptions): Promise<RestoredPointTopic> {
    checkRestore('restoreTopic', point, options, { topic: true, as: true, groups: true });
    const { topic, as = topic, groups, acceptLoss = false } = options;
    checkTopicNameIsString(topic);
    // The client chooses the topic id, so that a retry after a lost answer succeeds.
    const topicId = uuidFromBytes(this.#ports.random.bytes(16));
    const request = {
      point,
      topic,
      newName: checkedString('as', as),
      topicId,
      closedContexts: [],
      acceptLoss,
      groups: groups === undefined ? '' : checkedString('groups', groups),
    };
    const what = `restoring topic "${topic}"`;
    const restored = await this.#call(methods.restoreTopicAt, request, what, options);
    await this.#untilLoaded([restored], options);
    return restored;
  }

  /** Shows where a restore point has the groups and queues of a topic. It changes nothing. */
  async planTopicRestore(
    point: string,
    options: AdminCallOptions & Pick<PointTopicOptions, 'topic'>,
  ): Promise<TopicRestorePlan> {
    checkAdminCallOptions('call of backups.planTopicRestore', options, { topic: true });
    checkTopicNameIsString(options.topic);
    const request = { point: checkedString('point', point), topic: options.topic };
    const what = `planning the restore of topic "${options.topic}"`;
    return this.#call(methods.planTopicRestore, request, what, options);
  }

  /** Lists this cluster's restore points that still contain a purged (permanently deleted) topic of this name. */
  async topicPoints(topic: string, options: AdminCallOptions = {}): Promise<TopicPoints> {
    checkTopicNameIsString(topic);
    checkAdminCallOptions('call of backups.topicPoints', options);
    const what = `finding the restore points of topic "${topic}"`;
    return this.#call(methods.listTopicPoints, { topic }, what, options);
  }

  /** Removes purged topics of this name from this cluster's backups. The result warns of data that remains. */
  async eraseTopic(topic: string, options: AdminCallOptions = {}): Promise<TopicPoints> {
    checkTopicNameIsString(topic);
    checkAdminCallOptions('call of backups.eraseTopic', options);
    const what = `erasing topic "${topic}" from the store`;
    return this.#call(methods.eraseTopic, { topic }, what, options);
  }

  /**
   * Starts over after the object store was lost or replaced: forgets all restore points, and
   * uploads everything again. It deletes nothing from the store.
   */
  async reset(
    options: AdminCallOptions | ArchiveResetOptions = {},
  ): Promise<{ readonly generation: string }> {
    checkAdminCallOptions('call of backups.reset', options, { acceptLoss: true });
    const acceptLoss = checkedBoolean(
      'acceptLoss',
      'acceptLoss' in options && (options.acceptLoss ?? false),
    );
    return this.#call(methods.resetArchive, { acceptLoss }, 'resetting the archive', options);
  }

  /** Lists the records that `reset` would lose, because they exist only in the object store. */
  async planReset(options: AdminCallOptions = {}): Promise<readonly RemoteOnlyRecords[]> {
    checkAdminCallOptions('call of backups.planReset', options);
    return (await this.#call(methods.planReset, {}, 'planning the reset', options)).losses;
  }

  /**
   * Lists each cluster's folder in the object store, and its pins, which keep objects that another
   * cluster needs from being deleted. This scans the names of all objects.
   */
  async folders(options: AdminCallOptions = {}): Promise<readonly ClusterFolder[]> {
    checkAdminCallOptions('call of backups.folders', options);
    return (await this.#call(methods.listFolders, {}, 'listing the folders', options)).folders;
  }

  /**
   * Deletes the backups of a cluster that no longer exists, except for objects that other clusters
   * still need. Rejects with POLICY_VIOLATION if that cluster still seems to be running.
   */
  async release(generation: string, options: FolderReleaseOptions = {}): Promise<ReleasedFolder> {
    checkAdminCallOptions('call of backups.release', options, { validateOnly: true });
    const request = {
      generation: checkedString('generation', generation),
      validateOnly: checkedBoolean('validateOnly', options.validateOnly ?? false),
    };
    const answer = await this.#call(
      methods.releaseFolder,
      request,
      'releasing the folder',
      options,
    );
    assert(answer.folder !== undefined, 'the answer names its folder');
    return { ...answer, folder: answer.folder };
  }

  /**
   * Says that this cluster keeps its folder, if `status` reports a dispute: a copy or a later state
   * of its disks has written there too. The other cluster then makes no more points, and loses the
   * records that only it has uploaded. Markers that wrongly name a topic as erased are removed.
   */
  async keepFolder(options: FolderKeepOptions = {}): Promise<KeptFolder> {
    checkAdminCallOptions('call of backups.keepFolder', options, { validateOnly: true });
    const validateOnly = checkedBoolean('validateOnly', options.validateOnly ?? false);
    return this.#call(methods.keepFolder, { validateOnly }, 'keeping the folder', options);
  }

  readonly #call: GroupsAdminRpcCall = (method, request, what, options) => {
    const within = { ...options, timeoutMs: options.timeoutMs ?? WORK_MS };
    return this.#calls.call(method, request, what, within, WORK_MS);
  };

  async #untilLoaded(
    restored: readonly RestoredPointTopic[],
    options: PointRestoreOptions,
  ): Promise<void> {
    if (options.wait === false) return;
    const names = new Set(restored.map(({ topic }) => topic));
    const partitions = restored.reduce((sum, topic) => sum + topic.partitions, 0);
    await pollUntilDone(this.#ports, options, async (within) => {
      const { topics, problems } = await this.status(within);
      const restoringPartitions = topics
        .filter(({ topic }) => names.has(topic))
        .reduce((sum, topic) => sum + topic.restoringPartitions, 0);
      options.onProgress?.({ partitions, restoringPartitions, problems });
      if (restoringPartitions === 0) return undefined;
      return [`waiting for ${restoringPartitions} restored partitions`, ...problems].join('; ');
    });
  }
}

function checkRestore(
  method: string,
  point: string,
  options: PointRestoreOptions,
  names: Readonly<Record<string, true>>,
): void {
  checkedString('point', point);
  checkAdminCallOptions(`call of backups.${method}`, options, {
    ...names,
    acceptLoss: true,
    wait: true,
    onProgress: true,
  });
  checkedBoolean('acceptLoss', options.acceptLoss ?? false);
  checkedBoolean('wait', options.wait ?? true);
  checkFunction('onProgress', options.onProgress);
}

/** Forwards backup and restore requests to the active controller. All are safe to retry, and some take minutes. */
import { ApiError } from '@relevo/base/errors';
import type { Method, InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { describeArchiveResponse, topicPointsResponse } from '@relevo/rpc/gen/client/backups';
import type * as wire from '@relevo/rpc/gen/client/backups';
import { ArchiveControllerService as methods } from '@relevo/rpc/gen/cluster/archive';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import type { ControllerClient } from './controller-client.ts';
import type { MetadataFreshness } from './metadata-freshness.ts';

export interface ArchiveAdminRequestForwarderDeps extends Pick<InjectableIoPorts, 'clock'> {
  readonly client: ControllerClient;
  readonly image: () => ClusterImage;
  readonly settings: LiveNodeSettings;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

export const EMPTY_DESCRIBE_ARCHIVE_RESPONSE: wire.DescribeArchiveResponse =
  describeArchiveResponse();

/**
 * How long a backup or restore request keeps trying to reach the active controller. The limit keeps
 * an operation from starting long after its client has given up.
 */
const SEARCH_MS = 10_000;
/** Timeout of one attempt of a long-running controller request, such as making or restoring a backup. */
const WORK_MS = 30 * 60_000;

export class ArchiveAdminRequestForwarder {
  readonly #deps: ArchiveAdminRequestForwarderDeps;

  constructor(deps: ArchiveAdminRequestForwarderDeps) {
    this.#deps = deps;
  }

  async describeArchive(): Promise<wire.DescribeArchiveResponse> {
    const erases = this.#deps.settings.current['erasure.deadline.ms'] >= 0;
    return erases || (await this.#hasStore())
      ? this.#forward(methods.describeArchive, {}, SEARCH_MS)
      : EMPTY_DESCRIBE_ARCHIVE_RESPONSE;
  }

  async listTopicPoints(request: wire.TopicPointsRequest): Promise<wire.TopicPointsResponse> {
    return (await this.#hasStore())
      ? this.#forward(methods.listTopicPoints, request)
      : topicPointsResponse();
  }

  listPoints(): Promise<wire.ListPointsResponse> {
    return this.#forward(methods.listPoints, {});
  }

  createPoint(request: wire.CreatePointRequest): Promise<wire.RestorePoint> {
    return this.#forward(methods.createPoint, request);
  }

  verifyPoint(request: wire.VerifyPointRequest): Promise<wire.VerifyPointResponse> {
    return this.#forward(methods.verifyPoint, request);
  }

  restoreCluster(request: wire.RestoreClusterRequest): Promise<wire.RestoreClusterResponse> {
    return this.#forward(methods.restoreCluster, request);
  }

  restoreTopicAt(request: wire.RestoreTopicAtRequest): Promise<wire.RestoredPointTopic> {
    return this.#forward(methods.restoreTopicAt, request);
  }

  planTopicRestore(request: wire.PlanTopicRestoreRequest): Promise<wire.TopicRestorePlan> {
    return this.#forward(methods.planTopicRestore, request);
  }

  eraseTopic(request: wire.TopicPointsRequest): Promise<wire.TopicPointsResponse> {
    return this.#forward(methods.eraseTopic, request);
  }

  listFolders(): Promise<wire.ListFoldersResponse> {
    return this.#forward(methods.listFolders, {});
  }

  releaseFolder(request: wire.ReleaseFolderRequest): Promise<wire.ReleaseFolderResponse> {
    return this.#forward(methods.releaseFolder, request);
  }

  keepFolder(request: wire.KeepFolderRequest): Promise<wire.KeepFolderResponse> {
    return this.#forward(methods.keepFolder, request);
  }

  planReset(): Promise<wire.PlanResetResponse> {
    return this.#forward(methods.planReset, {});
  }

  resetArchive(request: wire.ResetArchiveRequest): Promise<wire.ResetArchiveResponse> {
    return this.#forward(methods.resetArchive, request);
  }

  async #hasStore(): Promise<boolean> {
    const { image, settings } = this.#deps;
    return image().archive !== undefined || settings.current['archive.store'] !== '';
  }

  async #forward<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    tryMs = WORK_MS,
  ): Promise<Response> {
    const { client, clock } = this.#deps;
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

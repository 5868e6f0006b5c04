/**
 * Commits changes of users, rights and quotas. A call succeeds only once all unfenced brokers have
 * applied its change (invariant A2).
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute, Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import { isSecurityRecord } from '@relevo/controller/parts/security';
import { ControllerAdminService } from '@relevo/rpc/gen/cluster/controller-admin';
import { decodeMetadataRecords, validateMetadataEntryData } from '../metadata/record-codec.ts';
import type { PartitionMoveRoutesDeps } from './admin-moves.ts';

/**
 * How long to wait until all brokers have applied a change, which they report in their heartbeats.
 * The caller gives up an attempt after 5 s.
 */
const SPREAD_MAX_MS = 4000;
const POLL_MS = 20;

export interface AlterSecurityRpcRouteDeps extends Pick<
  PartitionMoveRoutesDeps,
  'execute' | 'confirmed' | 'image'
> {
  readonly timers: Timers;
  /** The last index of the metadata log that the broker has reported as applied. */
  readonly metadataIndex: (broker: BrokerId) => number;
}

export const alterSecurityRpcRoute = ({
  execute,
  confirmed,
  image,
  timers,
  metadataIndex,
}: AlterSecurityRpcRouteDeps): RpcRoute =>
  createRpcRoute(ControllerAdminService.alterSecurity, async (request) => {
    const records =
      validateMetadataEntryData(request.records) === undefined
        ? decodeMetadataRecords(request.records)
        : undefined;
    if (!records?.every(isSecurityRecord))
      throw new ApiError('INVALID_REQUEST', 'these are no records of users, rights or quotas');
    await execute({
      kind: 'alterSecurity',
      id: request.id,
      records,
      createOnly: request.createOnly,
    });
    const { index } = image();
    for (let waitedMs = 0; ; waitedMs += POLL_MS) {
      const behind = [...image().brokers.values()].find(
        ({ id, fenced }) => !fenced && metadataIndex(id) < index,
      );
      if (behind === undefined) return { index };
      if (waitedMs >= SPREAD_MAX_MS) {
        throw new ApiError(
          'REQUEST_TIMED_OUT',
          `the change is stored, but broker ${behind.id} has not applied it yet: check that broker, or stop it`,
        );
      }
      // Confirm leadership while waiting, because a deposed controller gets no heartbeats. The
      // NOT_CONTROLLER error then sends the caller to the new one.
      await Promise.all([confirmed(), sleep(timers, POLL_MS)]);
    }
  });

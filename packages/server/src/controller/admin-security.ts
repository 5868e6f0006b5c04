/** Commits changes of users, rights and quotas. When the answer comes, a grant can be used and a revocation holds. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { route } from '@relevo/base/ports';
import type { Route, Timers } from '@relevo/base/ports';
import { isSecurityRecord } from '@relevo/controller/parts/security';
import { ControllerAdminService } from '@relevo/rpc/gen/cluster/controller-admin';
import { decodeRecords, flawOfData } from '../metadata/record-codec.ts';
import type { MoveRoutesDeps } from './admin-moves.ts';

/** Brokers tell their index with each heartbeat. One that is silent for this long is normally fenced. */
const SPREAD_MAX_MS = 2000;
const POLL_MS = 20;

export interface SecurityRouteDeps extends Pick<MoveRoutesDeps, 'execute' | 'image'> {
  readonly timers: Timers;
  /** See `ControllerService.metadataIndex`. */
  readonly metadataIndex: (broker: BrokerId) => number;
}

export const securityRoute = ({
  execute,
  image,
  timers,
  metadataIndex,
}: SecurityRouteDeps): Route =>
  route(ControllerAdminService.alterSecurity, async (request) => {
    const records =
      flawOfData(request.records) === undefined ? decodeRecords(request.records) : undefined;
    if (!records?.every(isSecurityRecord))
      throw new ApiError('INVALID_REQUEST', 'these are no records of users, rights or quotas');
    await execute({ kind: 'alterSecurity', records });
    const { index } = image();
    const isBehind = (): boolean =>
      [...image().brokers.values()].some(({ id, fenced }) => !fenced && metadataIndex(id) < index);
    for (let waitedMs = 0; waitedMs < SPREAD_MAX_MS && isBehind(); waitedMs += POLL_MS) {
      await new Promise<void>((resolve) => void timers.after(POLL_MS, resolve));
    }
    return { index };
  });

/** The call by which any broker tells a queue's share coordinator where the copies of failed jobs are. */
import type { BrokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { FailedJobCopyLinks } from '@relevo/coordination/shares/share-calls';
import { CopyLinksService } from '@relevo/rpc/gen/cluster/copy-links';
import type { InterBrokerConnections } from './inter-broker-connections.ts';

const DEADLINE_MS = 5_000;

export const sendFailedJobCopyLocations = (
  connections: InterBrokerConnections,
  coordinator: BrokerId,
  links: FailedJobCopyLinks,
): Promise<unknown> =>
  connections.call(coordinator, CopyLinksService.storeLinks, links, DEADLINE_MS);

export const failedJobCopyLocationsRpcRoute = (
  store: (links: FailedJobCopyLinks) => Promise<unknown>,
): RpcRoute =>
  createRpcRoute(CopyLinksService.storeLinks, (links) => store(links).then(() => ({})));

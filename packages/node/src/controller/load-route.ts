import { checkedBrokerId } from '@relevo/base/checked-ids';
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { LoadReports } from '@relevo/controller/brokers/cluster-load';
import { LoadService } from '@relevo/rpc/gen/cluster/load';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { checkCallerMatchesClaimedNode } from '@relevo/base/node-caller';
import { notControllerError } from './controller-errors.ts';
import type { ControllerService } from './controller-service.ts';

/** The RPC route on which the active controller receives the brokers' reports of disk usage and replica sizes. */
export const brokerDiskUsageReportRpcRoute = (
  load: LoadReports,
  controller: ControllerService,
  publisher: MetadataPublisher,
): RpcRoute =>
  createRpcRoute(LoadService.reportLoad, async (report, caller) => {
    checkCallerMatchesClaimedNode(caller, report.brokerId);
    if (!controller.isActive()) throw notControllerError(publisher.controller());
    return { startOver: !load.receive(checkedBrokerId(report.brokerId), report) };
  });

/** Handlers for the gRPC service `BackupService`. */
import { createRpcRoute } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import { BackupsService as methods } from '@relevo/rpc/gen/client/backups';
import type { BackupService } from '@relevo/services/core/backups';
import { grpcCaller } from './grpc-caller.ts';

export interface BackupGrpcRoutesDeps {
  readonly backups: BackupService;
}

export const backupGrpcRoutes = ({ backups }: BackupGrpcRoutesDeps): RpcRoute[] => [
  createRpcRoute(methods.describeArchive, (_, context) => backups.describe(grpcCaller(context))),
  createRpcRoute(methods.listPoints, (_, context) => backups.list(grpcCaller(context))),
  createRpcRoute(methods.createPoint, ({ allowPartial }, context) =>
    backups.create(grpcCaller(context), allowPartial),
  ),
  createRpcRoute(methods.verifyPoint, (step, context) => backups.verify(grpcCaller(context), step)),
  createRpcRoute(methods.restoreCluster, (wanted, context) =>
    backups.restoreCluster(grpcCaller(context), wanted),
  ),
  createRpcRoute(methods.restoreTopicAt, (wanted, context) =>
    backups.restoreTopic(grpcCaller(context), wanted),
  ),
  createRpcRoute(methods.planTopicRestore, (wanted, context) =>
    backups.planTopicRestore(grpcCaller(context), wanted),
  ),
  createRpcRoute(methods.listTopicPoints, ({ topic }, context) =>
    backups.topicPoints(grpcCaller(context), topic),
  ),
  createRpcRoute(methods.eraseTopic, ({ topic }, context) =>
    backups.eraseTopic(grpcCaller(context), topic),
  ),
  createRpcRoute(methods.resetArchive, (wanted, context) =>
    backups.reset(grpcCaller(context), wanted),
  ),
  createRpcRoute(methods.planReset, (_, context) => backups.planReset(grpcCaller(context))),
  createRpcRoute(methods.keepFolder, (wanted, context) =>
    backups.keepFolder(grpcCaller(context), wanted),
  ),
  createRpcRoute(methods.listFolders, (_, context) => backups.folders(grpcCaller(context))),
  createRpcRoute(methods.releaseFolder, (wanted, context) =>
    backups.release(grpcCaller(context), wanted),
  ),
];

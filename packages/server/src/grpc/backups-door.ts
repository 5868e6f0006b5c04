/** Handlers for the gRPC service `BackupService`. */
import { route } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import { BackupsService as methods } from '@relevo/rpc/gen/client/backups';
import type { BackupService } from '@relevo/services/core/backups';
import { grpcCaller } from './grpc-caller.ts';

export interface BackupsDoorDeps {
  readonly backups: BackupService;
}

export const backupsRoutes = ({ backups }: BackupsDoorDeps): Route[] => [
  route(methods.describeArchive, (_, context) => backups.describe(grpcCaller(context))),
  route(methods.listPoints, (_, context) => backups.list(grpcCaller(context))),
  route(methods.createPoint, ({ allowPartial }, context) =>
    backups.create(grpcCaller(context), allowPartial),
  ),
  route(methods.verifyPoint, (step, context) => backups.verify(grpcCaller(context), step)),
  route(methods.restoreCluster, (wanted, context) =>
    backups.restoreCluster(grpcCaller(context), wanted),
  ),
  route(methods.restoreTopicAt, (wanted, context) =>
    backups.restoreTopic(grpcCaller(context), wanted),
  ),
  route(methods.listTopicPoints, ({ topic }, context) =>
    backups.topicPoints(grpcCaller(context), topic),
  ),
  route(methods.eraseTopic, ({ topic }, context) => backups.eraseTopic(grpcCaller(context), topic)),
  route(methods.resetArchive, (wanted, context) => backups.reset(grpcCaller(context), wanted)),
  route(methods.planReset, (_, context) => backups.planReset(grpcCaller(context))),
  route(methods.listFolders, (_, context) => backups.folders(grpcCaller(context))),
  route(methods.releaseFolder, (wanted, context) => backups.release(grpcCaller(context), wanted)),
];

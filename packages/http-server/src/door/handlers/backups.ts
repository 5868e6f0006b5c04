import type { BACKUP_ROUTES } from '@relevo/http-api/routes/backups';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export const backupHttpRouteHandlers = ({
  backups,
}: HttpApiServerDeps): RouteHandlers<typeof BACKUP_ROUTES> => ({
  describeArchive: (_, { caller }) => backups.describe(caller),
  listPoints: (_, { caller }) => backups.list(caller),
  createPoint: async (_, { caller }) => ({ point: await backups.create(caller) }),
  verifyPoint: (step, { caller }) => backups.verify(caller, step),
  restoreCluster: ({ execute, ...wanted }, { caller }) =>
    backups.restoreCluster(caller, { ...wanted, validateOnly: !execute }),
  restoreTopicAt: ({ as = '', groups = '', ...wanted }, { caller }) =>
    backups.restoreTopic(caller, { ...wanted, newName: as, topicId: '', groups }),
  planTopicRestore: (wanted, { caller }) => backups.planTopicRestore(caller, wanted),
  listTopicPoints: ({ topic }, { caller }) => backups.topicPoints(caller, topic),
  eraseTopic: ({ topic }, { caller }) => backups.eraseTopic(caller, topic),
});

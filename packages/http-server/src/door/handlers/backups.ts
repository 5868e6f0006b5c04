import type { BACKUP_ROUTES } from '@relevo/http-api/routes/backups';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export const backupHttpRouteHandlers = ({
  backups,
}: HttpApiServerDeps): RouteHandlers<typeof BACKUP_ROUTES> => ({
  describeArchive: (_, { caller }) => backups.describe(caller),
  listPoints: (_, { caller }) => backups.list(caller),
  createPoint: async (_, { caller }) => ({ point: await backups.create(caller) }),
  verifyPoint: (step, { caller }) => backups.verify(caller, step),
  restoreCluster: async ({ execute, ...wanted }, { caller }) => {
    // Always do a dry run first, which fails if the cluster was already restored. The real call
    // would treat a second restore of the same backup as a retry, and report success.
    const plan = await backups.restoreCluster(caller, { ...wanted, validateOnly: true });
    return execute ? backups.restoreCluster(caller, { ...wanted, validateOnly: false }) : plan;
  },
  restoreTopicAt: ({ point, topic, as = '', acceptLoss }, { caller }) =>
    backups.restoreTopic(caller, { point, topic, newName: as, topicId: '', acceptLoss }),
  listTopicPoints: ({ topic }, { caller }) => backups.topicPoints(caller, topic),
  eraseTopic: ({ topic }, { caller }) => backups.eraseTopic(caller, topic),
});

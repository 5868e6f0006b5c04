import type { BACKUP_ROUTES } from '@relevo/http-api/routes/backups';
import type { Handlers, HttpDoorDeps } from '../call.ts';

export const backupHandlers = ({ backups }: HttpDoorDeps): Handlers<typeof BACKUP_ROUTES> => ({
  describeArchive: (_, { caller }) => backups.describe(caller),
  listPoints: (_, { caller }) => backups.list(caller),
  createPoint: async (_, { caller }) => ({ point: await backups.create(caller) }),
  verifyPoint: (step, { caller }) => backups.verify(caller, step),
  restoreCluster: async ({ point, execute }, { caller }) => {
    // Always validate first: that fails if the cluster was restored before, whereas the restore
    // itself would accept a request for the same point as a retry.
    const plan = await backups.restoreCluster(caller, { point, validateOnly: true });
    return execute ? backups.restoreCluster(caller, { point, validateOnly: false }) : plan;
  },
  restoreTopicAt: ({ point, topic, as = '' }, { caller }) =>
    backups.restoreTopic(caller, { point, topic, newName: as, topicId: '' }),
  listTopicPoints: ({ topic }, { caller }) => backups.topicPoints(caller, topic),
  eraseTopic: ({ topic }, { caller }) => backups.eraseTopic(caller, topic),
});

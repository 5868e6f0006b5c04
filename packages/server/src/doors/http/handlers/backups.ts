import type { BACKUP_ROUTES } from '@relevo/http-api/routes/backups';
import type { Handlers, HttpDoorDeps } from '../call.ts';

export const backupHandlers = ({ backups }: HttpDoorDeps): Handlers<typeof BACKUP_ROUTES> => ({
  describeArchive: (_, { caller }) => backups.describe(caller),
  listPoints: (_, { caller }) => backups.list(caller),
  createPoint: async (_, { caller }) => ({ point: await backups.create(caller) }),
  verifyPoint: (step, { caller }) => backups.verify(caller, step),
  restoreCluster: ({ point, execute }, { caller }) =>
    backups.restoreCluster(caller, { point, validateOnly: !execute }),
  restoreTopicAt: ({ point, topic, as = '' }, { caller }) =>
    backups.restoreTopic(caller, { point, topic, newName: as, topicId: '' }),
  listTopicPoints: ({ topic }, { caller }) => backups.topicPoints(caller, topic),
  eraseTopic: ({ topic }, { caller }) => backups.eraseTopic(caller, topic),
});

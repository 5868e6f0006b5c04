/** An operator's decision that this cluster keeps a folder which has two histories. */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  supportsFolderHistory,
} from '@relevo/controller/cluster/features';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { damagedSpan } from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';
import type { BackupManager } from './backup-manager.ts';
import type { FolderView } from './folder-history.ts';

/** The dispute ends with the last step, so a call that was interrupted can be repeated. */
export async function keepFolder(
  deps: ArchiveDeps,
  { mutex, health }: BackupManager,
  { validateOnly }: { readonly validateOnly: boolean },
): Promise<{ generation: string; dispute: string; unmarkedTopics: string[] }> {
  const { history, image } = deps;
  if (!supportsFolderHistory(image())) {
    const message = `to choose who keeps a folder needs ${METADATA_VERSION} ${KEPT_WORK_LEVEL}: upgrade all nodes, and remove metadata.version.max if it is set`;
    throw new ApiError('UNSUPPORTED_VERSION', message);
  }
  const view = await history.look({ isThorough: true });
  const { generation, dispute, marked } = view;
  if (dispute !== '' && !validateOnly) {
    await mutex.run(async () => {
      await passRivalRounds(deps, view);
      // Collections may have erased the uploads of marked topics, so no later point may reuse them.
      const spans = marked.flatMap(({ id: topicId, partitions }) =>
        partitions.map((_, partition) => damagedSpan({ topicId, partition })),
      );
      await health.noteDamaged(undefined, spans);
      await history.claim(view);
    });
  }
  return { generation, dispute, unmarkedTopics: marked.map(topicLabelOf) };
}

/**
 * A rival may have counted more rounds of garbage collection. Its objects would then seem too young
 * to delete or redact, and its last heartbeat would hide those of this cluster.
 */
async function passRivalRounds(
  { objects, controller, image }: ArchiveDeps,
  { heartbeats }: FolderView,
): Promise<void> {
  const scope = defined(image().archive, 'an opened archive');
  let round = Math.max(scope.round, heartbeats[0]?.round ?? 0);
  for await (const page of objects.list(`${scope.generation}/redacted/`))
    for (const { key } of page) round = Math.max(round, Number(key.split('/').at(-1)) || 0);
  await controller.execute({
    kind: 'changeArchive',
    scope,
    record: { ...scope, round: round + 1 },
  });
}

/** Groups, queues and sessions must stand still in a topic that is frozen, or about to be rewound. */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import { checkNotFrozen } from '@relevo/controller/mirror-rules';
import { awaitsRewind } from '@relevo/controller/parts/mirrors';
import type { CallRefusal } from '@relevo/coordination/shard';

/** Returns why no progress in the topic is accepted now. `action` completes "so you cannot …". */
export function holdOn(
  image: ClusterImage,
  id: string | undefined,
  action: string,
): CallRefusal | undefined {
  // The cast is safe: an invalid id is just not found.
  const topicId = id as Uuid;
  const entry = image.mirroredTopics.get(topicId);
  if (entry !== undefined && awaitsRewind(entry)) {
    const message = `mirror "${entry.mirror}" is rewinding topic "${entry.name}", so you cannot ${action}: try again shortly`;
    return { code: 'COORDINATOR_LOAD_IN_PROGRESS', message };
  }
  try {
    checkNotFrozen(image, topicId, action);
    return undefined;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return { code: error.code, message: error.message };
  }
}

import { ApiError } from '@relevo/base/errors';
import type { NodeConfig } from './node-config.ts';

/**
 * Throws if this node has `delete.topic.enable=false`. Both the broker that a client asks and the
 * active controller check this.
 */
export function checkTopicDeletionEnabled(config: NodeConfig): void {
  if (config['delete.topic.enable']) return;
  const message = `topics cannot be deleted or purged: node ${config['node.id']} was started with delete.topic.enable=false`;
  throw new ApiError('TOPIC_DELETION_DISABLED', message);
}

/**
 * Keeps a decommissioned broker from starting again. When the controller refuses it, the broker
 * marks its data directory. If a supervisor restarts it, it then exits at once, without opening a
 * port or asking the controllers, whose addresses may have changed.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { replaceFileDurably } from '@relevo/log/files/checkpoint-file';
import type { NodeConfig } from '../config/node-config.ts';
import { StartError } from '../start-error.ts';

export const decommissionMarkerFile = (config: NodeConfig): string =>
  `${config['log.dir'].replace(/\/+$/, '')}/decommissioned`;

const endOf = (config: NodeConfig): StartError =>
  new StartError(
    'decommissioned',
    `broker ${config['node.id']} was decommissioned and has left the cluster: stop restarting it, ` +
      `or empty ${config['log.dir']} to let it join as a new broker`,
  );

/** Returns the reason not to start if the data directory is marked as decommissioned. */
export const decommissionedReason = (
  config: NodeConfig,
  { disk }: Pick<InjectableIoPorts, 'disk'>,
): StartError | undefined =>
  disk.exists(decommissionMarkerFile(config)) ? endOf(config) : undefined;

/** Marks the data directory as decommissioned, and resolves with the reason to stop the node. */
export async function markDecommissioned(
  config: NodeConfig,
  deps: Pick<InjectableIoPorts, 'disk' | 'logger'>,
): Promise<StartError> {
  const end = endOf(config);
  try {
    await replaceFileDurably(
      deps.disk,
      decommissionMarkerFile(config),
      utf8Encode(`${end.message}\n`),
    );
  } catch (error) {
    deps.logger.warn('could not mark the data directory as decommissioned', {
      error: errorMessageOf(error),
    });
  }
  return end;
}

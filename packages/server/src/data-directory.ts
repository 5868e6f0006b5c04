import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import { DiskError } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import { readMetaProperties } from '@relevo/log/directory/meta-properties';
import { ownAddressOf } from '@relevo/node/config/node-config';
import type { NodeConfig } from '@relevo/node/config/node-config';
import { refuseOlderNodes } from '@relevo/node/metadata/older-nodes';
import type { NodeDeps } from '@relevo/node/node-deps';
import { createPeerAuth } from '@relevo/node/security/create-peer-auth';

const rootOf = (config: NodeConfig): string => config['log.dir'].replace(/\/+$/, '');

/** Whether a version before 0.5 has used the directory last. To open it would convert it. */
export function isFromOlderVersion(config: NodeConfig, { disk }: InjectableIoPorts): boolean {
  try {
    return readMetaProperties(disk, rootOf(config))?.hasDoubtfulFailures === true;
  } catch (error) {
    // Opening the directory fails too then, and says who owns it.
    if (error instanceof DiskError && error.code === 'DENIED') return false;
    throw error;
  }
}

/** Rejects with a StartError while a controller runs a version before 0.5. */
export function refuseOlderControllers(config: NodeConfig, deps: NodeDeps): Promise<void> {
  const own = ownAddressOf(config);
  const others = [
    ...config['controller.quorum.voters'].map(({ address }) => address),
    ...config['controller.quorum.bootstrap.servers'],
  ].filter((address) => address !== own);
  const { transport } = createPeerAuth(config, deps) ?? deps;
  return refuseOlderNodes({ transport, roundTripMs: config['cluster.round.trip.ms'] }, others);
}

/** Locks the node's data directory for this process, and creates it if it does not exist. */
export const lockDataDirectory = (config: NodeConfig, ports: InjectableIoPorts): LogDirectory =>
  LogDirectory.open(
    {
      root: rootOf(config),
      brokerId: brokerId(config['node.id']),
      clusterId: config['cluster.id'],
      newDirectoryId: () => uuidFromBytes(ports.random.bytes(16)),
      reserveBytes: config['log.disk.reserve.bytes'],
      journalBackedBytesMax: config['log.young.bytes.max'],
    },
    ports,
  );

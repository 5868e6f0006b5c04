import { brokerId, uuidFromBytes } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { LogDirectory } from '@relevo/log/directory/log-directory';
import type { NodeConfig } from '@relevo/node/config/node-config';

/** Locks the node's data directory for this process, and creates it if it does not exist. */
export const lockDataDirectory = (config: NodeConfig, ports: InjectableIoPorts): LogDirectory =>
  LogDirectory.open(
    {
      root: config['log.dir'].replace(/\/+$/, ''),
      brokerId: brokerId(config['node.id']),
      clusterId: config['cluster.id'],
      newDirectoryId: () => uuidFromBytes(ports.random.bytes(16)),
      reserveBytes: config['log.disk.reserve.bytes'],
      journalBackedBytesMax: config['log.young.bytes.max'],
    },
    ports,
  );

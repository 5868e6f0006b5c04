/** The gRPC services for clients, as components of a node. */
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeDeps } from '@relevo/node/node-deps';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { adminRoutes } from './admin-door.ts';
import type { AdminDoorDeps } from './admin-door.ts';
import { backupsRoutes } from './backups-door.ts';
import type { BackupsDoorDeps } from './backups-door.ts';
import { balancerRoutes } from './balancer-door.ts';
import type { BalancerDoorDeps } from './balancer-door.ts';
import { FetchDoor } from './fetch-door.ts';
import type { FetchDoorDeps } from './fetch-door.ts';
import { metadataRoutes } from './metadata-door.ts';
import type { MetadataDoorDeps } from './metadata-door.ts';
import { movesRoutes } from './moves-door.ts';
import type { MovesDoorDeps } from './moves-door.ts';
import { relayRoutes } from './relay-door.ts';
import type { RelayDoorDeps } from './relay-door.ts';
import { ProduceDoor } from './produce-door.ts';
import type { ProduceDoorDeps } from './produce-door.ts';
import { securityRoutes } from './security-door.ts';
import { UnadvertisedHostHints } from './unadvertised-names.ts';

/** Creates the gRPC services for metadata and administration, which both brokers and controllers serve. */
export function metadataOverGrpc(
  config: NodeConfig,
  deps: NodeDeps &
    AdminDoorDeps &
    BackupsDoorDeps &
    MovesDoorDeps &
    BalancerDoorDeps &
    SecurityServices &
    Omit<MetadataDoorDeps, 'names'>,
): NodeComponent {
  const names = new UnadvertisedHostHints(deps.logger, config['advertised.grpc']);
  return {
    name: 'metadata over gRPC',
    routes: () => [
      ...metadataRoutes({ ...deps, names }),
      ...adminRoutes(deps),
      ...backupsRoutes(deps),
      ...movesRoutes(deps),
      ...balancerRoutes(deps),
      ...securityRoutes(deps),
    ],
  };
}

/** Creates a broker's gRPC services for producing and fetching, both as encoded batches and as single records. */
export function recordsOverGrpc(
  deps: ProduceDoorDeps & FetchDoorDeps & RelayDoorDeps,
): NodeComponent {
  const produce = new ProduceDoor(deps);
  const fetch = new FetchDoor(deps);
  return {
    name: 'records over gRPC',
    routes: () => [...produce.routes(), ...fetch.routes(), ...relayRoutes(deps)],
  };
}

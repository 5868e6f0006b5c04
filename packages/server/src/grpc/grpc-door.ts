/** The gRPC services for clients, as components of a node. */
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeDeps } from '@relevo/node/node-deps';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { adminGrpcRoutes } from './admin-door.ts';
import type { AdminGrpcRoutesDeps } from './admin-door.ts';
import { backupGrpcRoutes } from './backups-door.ts';
import type { BackupGrpcRoutesDeps } from './backups-door.ts';
import { balancerGrpcRoutes } from './balancer-door.ts';
import type { BalancerGrpcRoutesDeps } from './balancer-door.ts';
import { GrpcFetchHandler } from './grpc-fetch-handler.ts';
import type { GrpcFetchHandlerDeps } from './grpc-fetch-handler.ts';
import { metadataGrpcRoutes } from './metadata-door.ts';
import type { MetadataGrpcRoutesDeps } from './metadata-door.ts';
import { reassignmentRoutes } from './moves-door.ts';
import type { ReassignmentRoutesDeps } from './moves-door.ts';
import { produceConsumeProxyGrpcRoutes } from './relay-door.ts';
import type { ProduceConsumeProxyGrpcRoutesDeps } from './relay-door.ts';
import { GrpcProduceHandler } from './grpc-produce-handler.ts';
import type { GrpcProduceHandlerDeps } from './grpc-produce-handler.ts';
import { securityGrpcRoutes } from './security-door.ts';
import { UnadvertisedHostHints } from './unadvertised-names.ts';

/** Creates the gRPC services for metadata and administration, which both brokers and controllers serve. */
export function metadataOverGrpc(
  config: NodeConfig,
  deps: NodeDeps &
    AdminGrpcRoutesDeps &
    BackupGrpcRoutesDeps &
    ReassignmentRoutesDeps &
    BalancerGrpcRoutesDeps &
    SecurityServices &
    Omit<MetadataGrpcRoutesDeps, 'names'>,
): NodeComponent {
  const names = new UnadvertisedHostHints(deps.logger, config['advertised.grpc']);
  return {
    name: 'metadata over gRPC',
    routes: () => [
      ...metadataGrpcRoutes({ ...deps, names }),
      ...adminGrpcRoutes(deps),
      ...backupGrpcRoutes(deps),
      ...reassignmentRoutes(deps),
      ...balancerGrpcRoutes(deps),
      ...securityGrpcRoutes(deps),
    ],
  };
}

/** Creates a broker's gRPC services for producing and fetching, both as encoded batches and as single records. */
export function recordsOverGrpc(
  deps: GrpcProduceHandlerDeps & GrpcFetchHandlerDeps & ProduceConsumeProxyGrpcRoutesDeps,
): NodeComponent {
  const produce = new GrpcProduceHandler(deps);
  const fetch = new GrpcFetchHandler(deps);
  return {
    name: 'records over gRPC',
    routes: () => [...produce.routes(), ...fetch.routes(), ...produceConsumeProxyGrpcRoutes(deps)],
  };
}

/** The gRPC services for clients, as components of a node. */
import type { NodeComponent } from '@relevo/node/component';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { NodeDeps } from '@relevo/node/node-deps';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { adminRoutes } from './admin-door.ts';
import type { AdminRoutesDeps } from './admin-door.ts';
import { backupsRoutes } from './backups-door.ts';
import type { BackupsRoutesDeps } from './backups-door.ts';
import { balancerRoutes } from './balancer-door.ts';
import type { BalancerRoutesDeps } from './balancer-door.ts';
import { GrpcFetchHandler } from './grpc-fetch-handler.ts';
import type { GrpcFetchHandlerDeps } from './grpc-fetch-handler.ts';
import { metadataRoutes } from './metadata-door.ts';
import type { MetadataRoutesDeps } from './metadata-door.ts';
import { reassignmentRoutes } from './moves-door.ts';
import type { ReassignmentRoutesDeps } from './moves-door.ts';
import { produceConsumeProxyRoutes } from './relay-door.ts';
import type { ProduceConsumeProxyRoutesDeps } from './relay-door.ts';
import { GrpcProduceHandler } from './grpc-produce-handler.ts';
import type { GrpcProduceHandlerDeps } from './grpc-produce-handler.ts';
import { securityRoutes } from './security-door.ts';
import { UnadvertisedHostHints } from './unadvertised-names.ts';

/** Creates the gRPC services for metadata and administration, which both brokers and controllers serve. */
export function metadataOverGrpc(
  config: NodeConfig,
  deps: NodeDeps &
    AdminRoutesDeps &
    BackupsRoutesDeps &
    ReassignmentRoutesDeps &
    BalancerRoutesDeps &
    SecurityServices &
    Omit<MetadataRoutesDeps, 'names'>,
): NodeComponent {
  const names = new UnadvertisedHostHints(deps.logger, config['advertised.grpc']);
  return {
    name: 'metadata over gRPC',
    routes: () => [
      ...metadataRoutes({ ...deps, names }),
      ...adminRoutes(deps),
      ...backupsRoutes(deps),
      ...reassignmentRoutes(deps),
      ...balancerRoutes(deps),
      ...securityRoutes(deps),
    ],
  };
}

/** Creates a broker's gRPC services for producing and fetching, both as encoded batches and as single records. */
export function recordsOverGrpc(
  deps: GrpcProduceHandlerDeps & GrpcFetchHandlerDeps & ProduceConsumeProxyRoutesDeps,
): NodeComponent {
  const produce = new GrpcProduceHandler(deps);
  const fetch = new GrpcFetchHandler(deps);
  return {
    name: 'records over gRPC',
    routes: () => [...produce.routes(), ...fetch.routes(), ...produceConsumeProxyRoutes(deps)],
  };
}

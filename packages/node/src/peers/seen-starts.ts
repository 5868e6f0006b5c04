/**
 * Detects that a broker's data directory was replaced by an older copy, and refuses clients that
 * have seen the newer data, because offsets, epochs and producer ids will be reused. The directory
 * stores a unique id for each start of the broker, and clients send the last id that they saw. If
 * the directory lacks that id, it is an older copy.
 */
import { isRestoredFromOldCopy, incarnationOfDirectory } from '@relevo/base/incarnation';
import { RpcError } from '@relevo/base/ports';
import type { RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { LoginService } from '@relevo/rpc/gen/client/security';

/**
 * Only these methods return OLDER_DATA_DIRECTORY, which tells a client that the cluster's disks
 * were rolled back. Others return a retriable error, so that the client handles that case in one
 * place.
 */
const TELLING_PATHS = new Set([
  MetadataService.watchMetadata.path,
  MetadataService.getMetadata.path,
]);

export interface DataDirRollbackCheckDeps {
  readonly directory: LogDirectory;
  readonly image: () => ClusterImage;
}

export function withDataDirRollbackCheck(
  route: RpcRoute,
  { directory, image }: DataDirRollbackCheckDeps,
): RpcRoute {
  // Exempt logins from the check for a rolled-back data directory. Clients learn of a rollback from
  // a metadata request, and must log in before they can send one.
  if (route.method.path === LoginService.authenticate.path) return route;
  const { directoryId, incarnations } = directory;
  return {
    ...route,
    admit: (context) => {
      const seen = incarnationOfDirectory(context.seenStarts ?? '', directoryId);
      if (!isRestoredFromOldCopy(incarnations, seen)) return route.admit?.(context) ?? context;
      // This broker's disk was rolled back to before a state that the client has seen. The client
      // must give up only if the whole cluster was rolled back. A successful registration of this
      // broker shows that, because a controller with current data would have refused the broker.
      const isRegistered = [...image().brokers.values()].some(
        ({ incarnationId }) => incarnationId === incarnations.at(-1),
      );
      const message = "a broker's data directory lacks a start that this client has seen";
      const tells = isRegistered && TELLING_PATHS.has(route.method.path);
      throw new RpcError('UNAVAILABLE', message, tells ? { code: 'OLDER_DATA_DIRECTORY' } : {});
    },
  };
}

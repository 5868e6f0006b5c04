/**
 * Detects that a broker's data directory was replaced by an older copy, and refuses clients that
 * have seen the newer data, because offsets, epochs and producer ids will be reused. The directory
 * stores a unique id for each start of the broker, and clients send the last id that they saw. If
 * the directory lacks that id, it is an older copy.
 */
import { isOlderCopy, incarnationAmong } from '@relevo/base/incarnation';
import { RpcError } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { LoginService } from '@relevo/rpc/gen/client/security';

/**
 * The only methods that tell a client that the broker's data was replaced by an older copy. Other
 * methods return a retriable error, so that the client handles this fatal error in a single place.
 */
const TELLING_PATHS = new Set([
  MetadataService.watchMetadata.path,
  MetadataService.getMetadata.path,
]);

export interface SeenStartsDeps {
  readonly directory: LogDirectory;
  readonly image: () => ClusterImage;
}

export function onlyWithSeenStarts(route: Route, { directory, image }: SeenStartsDeps): Route {
  // Never refuse a login. Even if this broker's data was replaced by an older copy, the client must
  // log in before a metadata request can tell it so.
  if (route.method.path === LoginService.authenticate.path) return route;
  const { directoryId, incarnations } = directory;
  return {
    ...route,
    admit: (context) => {
      const seen = incarnationAmong(context.seenStarts ?? '', directoryId);
      if (!isOlderCopy(incarnations, seen)) return route.admit?.(context) ?? context;
      // This broker's data is older than what the client has seen. That is fatal for the client
      // only if the whole cluster was rolled back. It was if this broker could register, because an
      // up-to-date controller would have refused it.
      const isRegistered = [...image().brokers.values()].some(
        ({ incarnationId }) => incarnationId === incarnations.at(-1),
      );
      const message = "a broker's data directory lacks a start that this client has seen";
      const tells = isRegistered && TELLING_PATHS.has(route.method.path);
      throw new RpcError('UNAVAILABLE', message, tells ? { code: 'OLDER_DATA_DIRECTORY' } : {});
    },
  };
}

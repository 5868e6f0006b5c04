/**
 * Refuses clients that have seen a newer state of this broker's data directory, as after a restore
 * from disk copies, which reuses offsets, epochs and producer ids. Each broker start has a unique
 * id, which the directory stores. Clients send the ids that they know, so a missing id reveals a
 * rollback.
 */
import { isOlderCopy, incarnationAmong } from '@relevo/base/incarnation';
import { RpcError } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { LoginService } from '@relevo/rpc/gen/client/security';

/**
 * After a rollback of the data directory, only these methods return the fatal OLDER_DATA_DIRECTORY.
 * All others return a retriable error, so that the client ends all its calls with that one error.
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
  // Always allow logins: a client must log in before a metadata call can tell it that the data was
  // rolled back.
  if (route.method.path === LoginService.authenticate.path) return route;
  const { directoryId, incarnations } = directory;
  return {
    ...route,
    admit: (context) => {
      const seen = incarnationAmong(context.seenStarts ?? '', directoryId);
      if (!isOlderCopy(incarnations, seen)) return route.admit?.(context) ?? context;
      // The error is fatal only if the controller has accepted this broker, which shows that the
      // whole cluster was rolled back. A single broker with an outdated data directory cannot
      // register.
      const isRegistered = [...image().brokers.values()].some(
        ({ incarnationId }) => incarnationId === incarnations.at(-1),
      );
      const message = "a broker's data directory lacks a start that this client has seen";
      const tells = isRegistered && TELLING_PATHS.has(route.method.path);
      throw new RpcError('UNAVAILABLE', message, tells ? { code: 'OLDER_DATA_DIRECTORY' } : {});
    },
  };
}

/**
 * Refuses clients that remember more than this broker does. A cluster that is restored from copies
 * of its directories uses offsets, epochs and producer ids again, but never the id of a start. So
 * each call names the starts that its client has seen, and a directory that lacks one is older.
 */
import { isOlderCopy, incarnationAmong } from '@relevo/base/incarnation';
import { RpcError } from '@relevo/base/ports';
import type { Route } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { LoginService } from '@relevo/rpc/gen/client/security';

/** These calls tell a client to stop. It retries the others meanwhile, so that all end with one error. */
const TELLING_PATHS = new Set([
  MetadataService.watchMetadata.path,
  MetadataService.getMetadata.path,
]);

export interface SeenStartsDeps {
  readonly directory: LogDirectory;
  readonly image: () => ClusterImage;
}

export function onlyWithSeenStarts(route: Route, { directory, image }: SeenStartsDeps): Route {
  // A client logs in before it makes the call that tells it to stop.
  if (route.method.path === LoginService.authenticate.path) return route;
  const { directoryId, incarnations } = directory;
  return {
    ...route,
    admit: (context) => {
      const seen = incarnationAmong(context.seenStarts ?? '', directoryId);
      if (!isOlderCopy(incarnations, seen)) return route.admit?.(context) ?? context;
      // The older copy of a single broker cannot register, and says nothing about its cluster.
      const isRegistered = [...image().brokers.values()].some(
        ({ incarnationId }) => incarnationId === incarnations.at(-1),
      );
      const message = "a broker's data directory lacks a start that this client has seen";
      const tells = isRegistered && TELLING_PATHS.has(route.method.path);
      throw new RpcError('UNAVAILABLE', message, tells ? { code: 'OLDER_DATA_DIRECTORY' } : {});
    },
  };
}

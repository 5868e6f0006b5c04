import { defined } from '@relevo/base/assert';
import type { MIRROR_ROUTES } from '@relevo/http-api/routes/mirrors';
import type { MirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import type { Caller } from '@relevo/services/core/caller';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export function mirrorHttpRouteHandlers({
  mirrors,
}: HttpApiServerDeps): RouteHandlers<typeof MIRROR_ROUTES> {
  const shown = ({ definition, ...status }: MirrorStatus) => ({
    ...status,
    bootstrap: definition?.source?.bootstrap ?? [],
  });
  const describe = async (caller: Caller, name: string): Promise<readonly MirrorStatus[]> =>
    (await mirrors.describe(caller, { name, asksSource: false })).mirrors;
  return {
    listMirrors: async (_, { caller }) => ({
      mirrors: (await describe(caller, '')).map(shown),
    }),
    describeMirror: async ({ mirror: name }, { caller }) =>
      shown(defined((await describe(caller, name))[0], 'the named mirror')),
  };
}

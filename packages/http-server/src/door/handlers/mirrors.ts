import { defined } from '@relevo/base/assert';
import type { MIRROR_ROUTES } from '@relevo/http-api/routes/mirrors';
import type { MirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import type { RouteHandlers, HttpApiServerDeps } from '../call.ts';

export function mirrorHttpRouteHandlers({
  mirrors,
}: HttpApiServerDeps): RouteHandlers<typeof MIRROR_ROUTES> {
  const shown = ({ definition, ...status }: MirrorStatus) => ({
    ...status,
    bootstrap: definition?.source?.bootstrap ?? [],
  });
  return {
    listMirrors: async (_, { caller }) => ({
      mirrors: (await mirrors.describe(caller, { name: '' })).mirrors.map(shown),
    }),
    describeMirror: async ({ mirror: name }, { caller }) =>
      shown(defined((await mirrors.describe(caller, { name })).mirrors[0], 'the named mirror')),
  };
}

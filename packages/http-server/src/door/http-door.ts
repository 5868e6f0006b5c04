import { ApiError } from '@relevo/base/errors';
import type { NodeComponent } from '@relevo/node/component';
import type { HttpApiServerDeps } from './call.ts';

/** The HTTP API and the console. Their code is loaded at the first request, so it does not delay the start. */
export function createHttpApiServer(deps: HttpApiServerDeps): NodeComponent {
  const stopping = new AbortController();
  return {
    name: 'the HTTP API',
    http: async (files) =>
      (await import('./http-app.ts')).createHttpApiApp(deps, files, stopping.signal),
    stop: () =>
      stopping.abort(new ApiError('SHUTTING_DOWN', 'this broker is stopping: use another one')),
  };
}

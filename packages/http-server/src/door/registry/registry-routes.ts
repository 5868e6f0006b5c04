/**
 * Registers Confluent's schema registry API with fastify, beside Relevo's own API under `/v1`. It
 * has its own media type and its own form of errors.
 */
import type { ConnectionPeer } from '@relevo/base/ports';
import { RegistryError } from '@relevo/controller/schemas/registry-error';
import { SCHEMA_BYTES_MAX } from '@relevo/schema/limits';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { HttpApiServerDeps } from '../call.ts';
import { HttpError, toProblemDetails } from '../problems.ts';
import type { HttpRequestPipeline } from '../http-request-pipeline.ts';
import { registryHandlers } from './registry-handlers.ts';
import { parseRegistryInput } from './registry-inputs.ts';

const MEDIA_TYPE = 'application/vnd.schemaregistry.v1+json';
/** Limit for a request body. It is above the schema limit, as quoting in JSON enlarges a schema. */
const BODY_BYTES_MAX = 3 * SCHEMA_BYTES_MAX;
/**
 * Unknown paths under these prefixes get Confluent's 404 instead of the web console's page.
 * Serializers rely on that 404 when they request `/associations`.
 */
const PREFIXES = [
  'subjects',
  'schemas',
  'compatibility',
  'config',
  'mode',
  'contexts',
  'associations',
  'exporters',
  'dek-registry',
];

export function addRegistryRoutes(
  app: FastifyInstance,
  deps: HttpApiServerDeps,
  requests: HttpRequestPipeline,
  originOf: (request: FastifyRequest) => ConnectionPeer,
): void {
  const errorHandler = (error: unknown, _: FastifyRequest, reply: FastifyReply): void => {
    const problem = toProblemDetails(error, deps.logger);
    const isKnown = error instanceof RegistryError;
    // Clients read 409 as "incompatible schema", so other conflicts are reported as 422.
    const status = isKnown
      ? Math.floor(error.number / 100)
      : problem.status === 409
        ? 422
        : problem.status;
    const code = isKnown ? error.number : status === 403 ? 40301 : status;
    if (status === 401) void reply.header('www-authenticate', 'Bearer realm="relevo"');
    void reply
      .code(status)
      .type(MEDIA_TYPE)
      .send(JSON.stringify({ error_code: code, message: problem.detail }));
  };
  for (const [route, handle] of Object.entries(registryHandlers(deps))) {
    const [method = '', path = ''] = route.split(' ');
    const serve = requests.serveText(
      MEDIA_TYPE,
      BODY_BYTES_MAX,
      async (request, { caller, body, signal }) => {
        const input = parseRegistryInput(request, body);
        const attempt = (): Promise<unknown> => handle(caller, input);
        // Only GET and POST are retried. A repeated DELETE of "latest" would remove another
        // version, and a repeated PUT could undo a later one.
        const answer = await (method === 'GET' || method === 'POST'
          ? withFailoverRetries(deps, attempt, signal)
          : attempt());
        return typeof answer === 'string' ? answer : JSON.stringify(answer);
      },
    );
    // Also accept extra slashes: some clients append the path to a URL that ends with a slash.
    const paths = [path, `/${path}`, ...(path.endsWith('?') ? [] : [`${path}/`])];
    for (const url of paths.flatMap((each) => [each, `/contexts/:context${each}`]))
      app.route({
        method,
        url,
        errorHandler,
        handler: (request, reply) => serve(reply, originOf(request)).then(() => reply),
      });
  }
  const handler = (): never => {
    throw new HttpError(404, 'HTTP 404 Not Found: this registry has no such route');
  };
  for (const url of [
    ...PREFIXES.flatMap((prefix) => [`/${prefix}/*`, `//${prefix}/*`]),
    '/associations',
    '/exporters',
  ])
    app.route({ method: ['GET', 'POST', 'PUT', 'DELETE'], url, errorHandler, handler });
}

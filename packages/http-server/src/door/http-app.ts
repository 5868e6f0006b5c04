/** Puts the routes of the API and the pages of the console into fastify. */
import type { IncomingMessage } from 'node:http';
import { defined } from '@relevo/base/assert';
import type { ConnectionPeer } from '@relevo/base/ports';
import { ROUTES } from '@relevo/http-api/api';
import type { RouteName, Routes } from '@relevo/http-api/api';
import { openApiDocument } from '@relevo/http-api/openapi';
import type { Route } from '@relevo/http-api/route';
import type { HttpHandler } from '@relevo/node/component';
import { fastify } from 'fastify';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { RouteHandlers, HttpApiServerDeps } from './call.ts';
import { createConsoleFileHandler } from './console-pages.ts';
import { backupHttpRouteHandlers } from './handlers/backups.ts';
import { clusterHandlers } from './handlers/cluster.ts';
import { deadLetterHandlers } from './handlers/dead-letters.ts';
import { groupHttpRouteHandlers } from './handlers/groups.ts';
import { mirrorHttpRouteHandlers } from './handlers/mirrors.ts';
import { mqttHandlers } from './handlers/mqtt.ts';
import { queueHttpRouteHandlers } from './handlers/queues.ts';
import { recordHandlers } from './handlers/records.ts';
import { scheduleHandlers } from './handlers/schedules.ts';
import { schemaHandlers } from './handlers/schemas.ts';
import { securityHttpRouteHandlers } from './handlers/security.ts';
import { topicHandlers } from './handlers/topics.ts';
import { transactionHttpRouteHandlers } from './handlers/transactions.ts';
import { HttpError, toProblemDetails } from './problems.ts';
import { addRegistryRoutes } from './registry/registry-routes.ts';
import { HttpRequestPipeline } from './http-request-pipeline.ts';
import { checkHostAndOrigin } from './sites.ts';

const METHODS = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'] as const;
const HEADERS = {
  'cache-control': 'no-store',
  'cross-origin-resource-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
  vary: 'origin',
};
const PREFLIGHT = {
  'access-control-allow-methods': METHODS.join(', '),
  'access-control-allow-headers':
    'authorization, baggage, cache-control, client-id, content-encoding, content-type, idempotency-key, last-event-id, traceparent, tracestate',
  'access-control-max-age': 600,
};

export async function createHttpApiApp(
  deps: HttpApiServerDeps,
  files: ReadonlyMap<string, Uint8Array>,
  stopped: AbortSignal,
): Promise<HttpHandler> {
  const refuse = (error: unknown, _: FastifyRequest, reply: FastifyReply): void => {
    const problem = toProblemDetails(error, deps.logger);
    // Ask for `Bearer` authentication, not `Basic`. Browsers cache Basic credentials, and attach
    // them even to requests that other web sites make to this broker (CSRF).
    if (problem.status === 401) void reply.header('www-authenticate', 'Bearer realm="relevo"');
    if (problem.retriable) void reply.header('retry-after', 1);
    void reply
      .code(problem.status)
      .type('application/problem+json')
      .send(`${JSON.stringify(problem)}\n`);
  };
  const app = fastify({
    exposeHeadRoutes: false,
    frameworkErrors: refuse,
    routerOptions: { maxParamLength: 64 * 1024 },
  });
  app.setErrorHandler(refuse);
  // Turn off fastify's body parsing: a body is read only after the client is authenticated.
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', (_, __, done) => done(null));
  app.addHook('onRequest', async ({ headers }, reply) => {
    void reply.headers(HEADERS);
    checkHostAndOrigin(headers, deps);
    if (headers.origin !== undefined)
      void reply.headers({
        'access-control-allow-origin': headers.origin,
        'access-control-allow-credentials': 'true',
      });
  });

  const origins = new WeakMap<IncomingMessage, ConnectionPeer>();
  const originOf = ({ raw }: FastifyRequest): ConnectionPeer =>
    defined(origins.get(raw), 'the origin of a request');
  const requests = new HttpRequestPipeline(deps, stopped);
  const handlers: RouteHandlers<Routes> = {
    ...recordHandlers(deps),
    ...deadLetterHandlers(deps),
    ...topicHandlers(deps),
    ...schemaHandlers(deps),
    ...groupHttpRouteHandlers(deps),
    ...queueHttpRouteHandlers(deps),
    ...transactionHttpRouteHandlers(deps),
    ...scheduleHandlers(deps),
    ...mqttHandlers(deps),
    ...backupHttpRouteHandlers(deps),
    ...mirrorHttpRouteHandlers(deps),
    ...clusterHandlers(deps),
    ...securityHttpRouteHandlers(deps),
  };
  for (const [name, route] of Object.entries<Route>(ROUTES)) {
    const serve = requests.serve(route, handlers[name as RouteName]);
    app.route({
      method: route.method,
      url: route.path.replaceAll(/\{(\w+)\}/g, ':$1'),
      handler: (request, reply) => serve(reply, originOf(request)).then(() => reply),
    });
  }
  addRegistryRoutes(app, deps, requests, originOf);
  let document: object | undefined;
  app.get('/v1/openapi.json', () => (document ??= openApiDocument()));

  const page = createConsoleFileHandler(files, deps);
  app.setNotFoundHandler(({ method, url, headers }, reply) => {
    const [path = ''] = url.split('?');
    if (method === 'OPTIONS' && headers.origin !== undefined)
      return reply.code(204).headers(PREFLIGHT).send();
    const { accept = '*/*' } = headers;
    const isRoute = METHODS.some((one) => app.findRoute({ method: one, url: `/v1${path}` }));
    // Some API clients, such as axios, ask for JSON and then take anything.
    const takesPage =
      /text\/(html|\*)/i.test(accept) ||
      (accept.includes('*/*') && !(isRoute && accept.includes('json')));
    const isRead = method === 'GET' || method === 'HEAD';
    if (isRead && !/^\/v\d+(\/|$)/.test(path) && (takesPage || files.has(path)))
      return page(path, reply);
    const allowed = METHODS.filter(
      (other) => app.findRoute({ method: other, url: path }) !== null,
    ).join(', ');
    if (allowed === '')
      throw new HttpError(
        404,
        `there is no such route: ${isRoute ? `use /v1${path}` : '/v1/openapi.json lists all'}`,
        'RESOURCE_NOT_FOUND',
      );
    void reply.header('allow', allowed);
    throw new HttpError(405, `this route does not take ${method}: use ${allowed}`);
  });
  await app.ready();
  return (request, response, origin) => {
    origins.set(request, origin);
    app.routing(request, response);
  };
}

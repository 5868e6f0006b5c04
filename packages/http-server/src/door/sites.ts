/**
 * Checks which web sites may use the API. Any page that a user opens can send requests to a broker,
 * even one on localhost. The `Origin` header reveals such a page, unless the page's own name now
 * resolves to the broker (DNS rebinding); then the `Host` header does.
 */
import type { IncomingHttpHeaders } from 'node:http';
import {
  HTTP_API_LISTENER_NAME,
  httpApiAddressesToAdvertise,
} from '@relevo/node/config/http-config';
import { httpListenerName, listenerSecurityOf } from '@relevo/node/config/listener-security';
import type { HttpApiServerDeps } from './call.ts';
import { HttpError } from './problems.ts';

const LOOPBACK: readonly string[] = ['localhost', '127.0.0.1', '[::1]'];

type Deps = Pick<HttpApiServerDeps, 'config' | 'topics'>;

/** Returns the base URL of each broker that has an HTTP API listener, including brokers that are down. */
export function brokerUrls({
  config,
  topics,
}: Deps): { readonly id: number; readonly url: string }[] {
  const scheme = listenerSecurityOf(config, httpListenerName(config)).hasTls ? 'https' : 'http';
  return topics
    .brokers({ listener: HTTP_API_LISTENER_NAME })
    .flatMap(({ id, address, hasListener }) =>
      hasListener
        ? urlsOf(`${scheme}://${address}`).map(({ origin }) => ({ id, url: origin }))
        : [],
    )
    .sort((a, b) => a.id - b.id);
}

/** Throws a 403 if `Host` or `Origin` is neither this cluster's nor in `http.allowed.origins`. */
export function checkHostAndOrigin({ host = '', origin }: IncomingHttpHeaders, deps: Deps): void {
  const [own] = /^[^/\\@?#]+$/.test(host) ? urlsOf(`http://${host}`) : [];
  if (
    own === undefined ||
    !(LOOPBACK.includes(own.hostname) || knownHosts(deps).includes(own.hostname))
  )
    throw foreign('Host', host);
  if (origin === undefined) return;
  const [from] = urlsOf(origin);
  // Accept an `Origin` that equals `Host`, on any port: a tunnel may give the broker another port.
  if (from?.host === host.toLowerCase() || deps.config['http.allowed.origins'].includes(origin))
    return;
  const same = (url: URL): string =>
    LOOPBACK.includes(url.hostname) ? url.protocol + url.port : url.origin;
  if (from === undefined || !brokerUrls(deps).some(({ url }) => same(new URL(url)) === same(from)))
    throw foreign('Origin', origin);
}

function knownHosts(deps: Deps): string[] {
  const { config } = deps;
  const own = [...config['advertised.grpc'], ...httpApiAddressesToAdvertise(config)].map(
    ({ address }) => `http://${address}`,
  );
  return urlsOf(
    ...own,
    ...config['http.allowed.origins'],
    ...brokerUrls(deps).map(({ url }) => url),
  ).map(({ hostname }) => hostname);
}

const urlsOf = (...texts: string[]): URL[] =>
  texts.filter((text) => URL.canParse(text)).map((text) => new URL(text));

const foreign = (header: string, value: string): HttpError =>
  new HttpError(
    403,
    `the ${header} ${JSON.stringify(value.slice(0, 200))} is not one of this cluster: if it is yours, add it to the setting http.allowed.origins`,
    'POLICY_VIOLATION',
  );

/**
 * Checks the `Origin` of MQTT WebSockets, because any web page that a user visits can try to
 * connect from that user's network, with that user's client certificate. Some MQTT libraries send
 * the broker's own address as `Origin`, but so does a hostile page that uses DNS rebinding. That
 * attack gains nothing if the listener has TLS or requires a login.
 */
import type { WebSocketOptions } from '@relevo/base/ports';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';

const LOOPBACK: readonly string[] = ['localhost', '127.0.0.1', '[::1]'];
const IP_ADDRESS = /^([\d.]+|\[.*\])$/;

export function webSocketOriginRefusal(
  config: NodeConfig,
  { hasTls, isLoginOptional }: ListenerSecurity,
): WebSocketOptions['refusal'] {
  const allowed = config['http.allowed.origins'];
  const names = [
    ...config['advertised.grpc'].map(({ address }) => `http://${address}`),
    ...allowed,
  ].map((url) => urlOf(url)?.hostname);
  const isProtected = !isLoginOptional || (hasTls && config['security.transition'] === 'none');
  const isOwn = (page: URL, host: string): boolean =>
    page.host === urlOf(`${page.protocol}//${host}`)?.host &&
    (isProtected || IP_ADDRESS.test(page.hostname) || names.includes(page.hostname));
  return ({ origin, host = '' }) => {
    if (origin === undefined || allowed.includes(origin)) return undefined;
    const page = urlOf(origin);
    if (page !== undefined && (LOOPBACK.includes(page.hostname) || isOwn(page, host)))
      return undefined;
    return `the Origin ${JSON.stringify(origin.slice(0, 200))} may not use MQTT: if it is yours, add it to the setting http.allowed.origins`;
  };
}

const urlOf = (text: string): URL | undefined => (URL.canParse(text) ? new URL(text) : undefined);

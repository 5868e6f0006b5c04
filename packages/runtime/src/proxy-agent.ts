/**
 * TLS connections that follow HTTPS_PROXY and NO_PROXY. These variables are often set for other
 * programs, so a host that the proxy cannot reach is tried directly: otherwise backups would stop.
 * The `proxyEnv` of Node.js cannot do that, knows no subnets in NO_PROXY, and does not exempt loopback.
 */
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { BlockList, isIP, isIPv6, type Socket } from 'node:net';
import { unescape } from 'node:querystring';
import type { Duplex } from 'node:stream';
import { connect, type ConnectionOptions } from 'node:tls';
import { errorMessageOf } from '@relevo/base/errors';
import { parseHostPort, type HostPort } from '@relevo/base/host-port';

const TUNNEL_TIMEOUT_MS = 5000;
const LOOPBACK = 'localhost,127.0.0.0/8,::1';

/** A server, with the TLS options of the request to it. */
type Target = HostPort & ConnectionOptions;

export class ProxyAgent extends https.Agent {
  /** Why an environment variable such as HTTPS_PROXY could not be used, by its name. Added to connection errors. */
  readonly problems: Map<string, string> = new Map();

  override createConnection(
    options: https.RequestOptions,
    onConnected?: (error: Error | null, socket: Duplex) => void,
  ): Duplex | null | undefined {
    // For `tls.connect`, a `path` would be that of a Unix socket.
    const target = {
      ...(options as ConnectionOptions),
      host: options.host ?? '',
      port: Number(options.port),
      path: undefined,
    };
    const proxy = proxyFor(target, process.env);
    if (proxy === undefined) return super.createConnection(options);
    this.problems.delete('HTTPS_PROXY');
    void this.#tunnel(proxy, target)
      .catch((error: unknown) => {
        this.problems.set('HTTPS_PROXY', `failed too (${errorMessageOf(error)})`);
        return this.#connect(target);
      })
      .then((socket) => onConnected?.(null, socket.setNoDelay().setTimeout(options.timeout ?? 0)));
    return undefined;
  }

  /** Resolves after the TLS handshake with the target. */
  async #tunnel(proxy: string, target: Target): Promise<Socket> {
    const { origin, hostname, protocol, username, password } = new URL(proxy);
    if (!/^https?:$/.test(protocol)) throw new Error('it must be a URL with http or https');
    const host = `${isIPv6(target.host) ? `[${target.host}]` : target.host}:${target.port}`;
    const login = Buffer.from(unescape(`${username}:${password}`)).toString('base64');
    const signal = AbortSignal.timeout(TUNNEL_TIMEOUT_MS);
    const { secureContext } = this.options;
    // Without this, Node.js would check the proxy's certificate against the `Host` header.
    const servername = tlsNameOf(hostname.replace(/^\[|]$/g, ''));
    const request = http.request(origin, {
      method: 'CONNECT',
      path: host,
      headers: { host, ...(username && { 'proxy-authorization': `Basic ${login}` }) },
      agent:
        protocol === 'https:' ? new https.Agent({ secureContext, servername }) : new http.Agent(),
      signal,
    });
    const { statusCode, socket } = await new Promise<http.IncomingMessage>((resolve, reject) => {
      request.on('connect', resolve).on('error', reject).end();
    });
    try {
      if (statusCode !== 200) throw new Error(`${origin} answers ${statusCode}`);
      const secure = this.#connect({ ...target, socket });
      await once(secure, 'secureConnect', { signal });
      return secure;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  #connect(target: Target): Socket {
    const socket = connect({ ...target, servername: tlsNameOf(target.host) });
    // Without a listener, an error on an unused socket would crash the process.
    return socket.on('error', () => undefined);
  }
}

/** TLS lets a client ask for a server by name, but not by address. */
const tlsNameOf = (host: string): string => (isIP(host) ? '' : host);

/** The URL of the proxy. Undefined: the target is reached directly. */
export function proxyFor(target: HostPort, variables: NodeJS.ProcessEnv): string | undefined {
  const valueOf = (name: string): string =>
    (variables[name.toLowerCase()] || variables[name] || '').trim();
  const proxy = valueOf('HTTPS_PROXY');
  const exceptions = `${LOOPBACK},${valueOf('NO_PROXY')}`.toLowerCase().split(/[\s,]+/);
  if (proxy === '' || exceptions.some((entry) => covers(entry, target))) return undefined;
  return proxy.includes('://') ? proxy : `http://${proxy}`;
}

/** An entry of NO_PROXY is `*`, a subnet, or an address or domain with an optional port. */
function covers(entry: string, target: HostPort): boolean {
  const { host, port } = parseHostPort(entry) ?? { host: entry, port: target.port };
  if (host === '' || port !== target.port) return false;
  if (host === '*') return true;
  if (!isIP(target.host)) return `.${target.host}`.endsWith(host.replace(/^\*?\.?/, '.'));
  const family = isIPv6(target.host) ? 'ipv6' : 'ipv4';
  const bitsMax = family === 'ipv6' ? 128 : 32;
  const [, address = '', bits = bitsMax] = /^\[?(.*?)\]?(?:\/(\d+))?$/.exec(host) ?? [];
  if (isIP(address) !== isIP(target.host) || Number(bits) > bitsMax) return false;
  const subnet = new BlockList();
  subnet.addSubnet(address, Number(bits), family);
  return subnet.check(target.host, family);
}

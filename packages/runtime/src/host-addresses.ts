/** Finds the IP addresses of a host, and whether anybody listens at an address. */
import dns from 'node:dns';
import { connect, isIP } from 'node:net';
import type { HostPort } from '@relevo/base/host-port';
import type { ConnectionProbeResult } from '@relevo/base/ports';
import { networkInterfaces } from 'node:os';

/** Running DNS lookups by host. Callers share them, because each blocks a pool thread that disk I/O needs too. */
const lookups = new Map<string, Promise<readonly string[] | undefined>>();
/** The last addresses that DNS gave for each name, with the oldest answer first. */
const answers = new Map<string, readonly string[]>();
const ANSWERS_MAX = 1000;

/** The IP addresses that a name last had. They stand in while DNS fails or is slow. */
export const lastResolvedIpAddresses = (host: string): readonly string[] => answers.get(host) ?? [];

/** The IP addresses that a name has now. Empty if it is unknown, undefined if DNS does not work. */
export function resolveIpAddresses(host: string): Promise<readonly string[] | undefined> {
  if (isIP(host) !== 0) return Promise.resolve([host]);
  const lookup =
    lookups.get(host) ??
    lookUp(host)
      .then((ips) => remember(host, ips))
      .catch((error: unknown) =>
        (error as NodeJS.ErrnoException).code === 'ENOTFOUND' ? [] : undefined,
      )
      .finally(() => lookups.delete(host));
  lookups.set(host, lookup);
  return lookup;
}

function remember(host: string, ips: readonly string[]): readonly string[] {
  answers.delete(host);
  answers.set(host, ips);
  const [oldest = host] = answers.keys();
  if (answers.size > ANSWERS_MAX) answers.delete(oldest);
  return ips;
}

async function lookUp(host: string): Promise<string[]> {
  // As in grpc-js, this variable selects direct DNS queries instead of the system's resolver.
  if (process.env['GRPC_NODE_USE_ALTERNATIVE_RESOLVER'] !== 'true')
    return (await dns.promises.lookup(host, { all: true })).map(({ address }) => address);
  const [v4, v6] = [dns.promises.resolve4(host), dns.promises.resolve6(host)];
  const found = (await Promise.all([v4.catch(() => []), v6.catch(() => [])])).flat();
  return found.length > 0 ? found : v4;
}

/**
 * Returns this machine's routable IP addresses, or undefined if they cannot be listed. IPv6
 * addresses, which may change daily, are returned only if there is no IPv4 address.
 */
export function ownRoutableIpAddresses(): readonly string[] | undefined {
  try {
    const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
    const routed = all.filter((own) => !own.internal && !/^(fe80:|169\.254\.)/.test(own.address));
    const v4 = routed.filter(({ family }) => family === 'IPv4');
    return (v4.length > 0 ? v4 : routed).map(({ address }) => address);
  } catch {
    // Listing the network interfaces needs a netlink socket, which some sandboxes forbid.
    return undefined;
  }
}

/** Opens a TCP connection, and closes it at once. */
export function probeTcpAddress(
  { host, port }: HostPort,
  timeoutMs: number,
): Promise<ConnectionProbeResult> {
  return new Promise((resolve) => {
    const socket = connect({ host, port });
    let resolved = isIP(host) !== 0;
    const giveUp = (): void => settle(resolved ? 'silent' : 'unknown');
    // Give up only after a `setImmediate`, so that Node.js polls the socket once more. It may have
    // connected while the event loop was blocked.
    const timer = setTimeout(() => setImmediate(giveUp), timeoutMs);
    const settle = (result: ConnectionProbeResult): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    };
    socket.once('lookup', (error: Error | null) => (resolved = error === null));
    socket.once('connect', () => settle('accepted'));
    socket.on('error', (error: NodeJS.ErrnoException) =>
      settle(PROBE_ERRORS[error.code ?? ''] ?? 'silent'),
    );
  });
}

/** Only a refused connection proves that nobody listens; an unreachable host may be alive. */
const PROBE_ERRORS: Readonly<Record<string, ConnectionProbeResult>> = {
  ECONNREFUSED: 'refused',
  ENOTFOUND: 'unknown',
  EAI_AGAIN: 'unknown',
  // This machine lacks what it needs for the attempt, which says nothing about the other.
  EMFILE: 'unknown',
  ENFILE: 'unknown',
  ENOBUFS: 'unknown',
  ENOMEM: 'unknown',
};

/** Finds the IP addresses of a host, and whether anybody listens at an address. */
import dns from 'node:dns';
import { connect, isIP } from 'node:net';
import type { HostPort } from '@relevo/base/host-port';
import type { ProbeResult } from '@relevo/base/ports';

/** Callers share a running lookup, because each one blocks a thread that the disk needs too. */
const lookups = new Map<string, Promise<readonly string[]>>();

/** The IP addresses that the system's resolver gives now. Empty if the lookup fails. */
export function addressesOf(host: string): Promise<readonly string[]> {
  if (isIP(host) !== 0) return Promise.resolve([host]);
  const lookup =
    lookups.get(host) ??
    dns.promises
      .lookup(host, { all: true })
      .then((found) => found.map(({ address }) => address))
      .catch(() => [])
      .finally(() => lookups.delete(host));
  lookups.set(host, lookup);
  return lookup;
}

/** Opens a TCP connection, and closes it at once. */
export function probe({ host, port }: HostPort, timeoutMs: number): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const socket = connect({ host, port });
    let resolved = isIP(host) !== 0;
    const giveUp = (): void => settle(resolved ? 'silent' : 'unknown');
    // After a stall of this process, timers run before sockets are read: the answer may be there.
    const timer = setTimeout(() => setImmediate(giveUp), timeoutMs);
    const settle = (result: ProbeResult): void => {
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
const PROBE_ERRORS: Readonly<Record<string, ProbeResult>> = {
  ECONNREFUSED: 'refused',
  ENOTFOUND: 'unknown',
  EAI_AGAIN: 'unknown',
};

/** The half of the `Transport` port that a client needs: connections to others, using @grpc/grpc-js. */
import { connect, isIP } from 'node:net';
import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js';
import { parseHostPort } from '@relevo/base/host-port';
import type { HostPort } from '@relevo/base/host-port';
import type { Channel, ProbeResult, Transport } from '@relevo/base/ports';
import { GrpcClientChannel } from './grpc-channel.ts';
import type { DialOptions } from './grpc-channel.ts';

export class GrpcDialer implements Pick<Transport, 'dial' | 'probe'> {
  readonly #options: DialOptions;

  constructor(options: DialOptions = {}) {
    this.#options = options;
    // grpc-js also prints connection errors to stderr, which we already report. Set GRPC_VERBOSITY to see them.
    if (process.env['GRPC_VERBOSITY'] === undefined) setLogVerbosity(logVerbosity.NONE);
  }

  dial(address: string): Channel {
    splitAddress(address);
    return new GrpcClientChannel(address, this.#options);
  }

  probe(address: string, timeoutMs: number): Promise<ProbeResult> {
    const { host, port } = splitAddress(address);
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
}

/** Only a refused connection proves that nobody listens; an unreachable host may be alive. */
const PROBE_ERRORS: Readonly<Record<string, ProbeResult>> = {
  ECONNREFUSED: 'refused',
  ENOTFOUND: 'unknown',
  EAI_AGAIN: 'unknown',
};

/** Throws if `address` is not host:port. */
export function splitAddress(address: string): HostPort {
  const parsed = parseHostPort(address);
  if (parsed !== undefined) return parsed;
  throw new Error(`"${address}" is not a valid address; use host:port, for example localhost:9093`);
}

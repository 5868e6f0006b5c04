/** The half of the `Transport` port that a client needs: connections to others, using @grpc/grpc-js. */
import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js';
import { parseHostPort } from '@relevo/base/host-port';
import type { HostPort } from '@relevo/base/host-port';
import type {
  RpcChannel,
  ExpectedClusterIdLookup,
  ConnectionProbeResult,
  Transport,
} from '@relevo/base/ports';
import { GrpcClientChannel } from './grpc-channel.ts';
import type { GrpcDialOptions } from './grpc-channel.ts';
import { probeTcpAddress } from './host-addresses.ts';

export class GrpcDialer implements Pick<Transport, 'dial' | 'probe'> {
  readonly #options: GrpcDialOptions;

  constructor(options: GrpcDialOptions = {}) {
    this.#options = options;
    // grpc-js also prints connection errors to stderr, which we already report. Set GRPC_VERBOSITY to see them.
    if (process.env['GRPC_VERBOSITY'] === undefined) setLogVerbosity(logVerbosity.NONE);
  }

  dial(address: string, expected?: ExpectedClusterIdLookup): RpcChannel {
    return new GrpcClientChannel(address, parseHostPortOrThrow(address), this.#options, expected);
  }

  probe(address: string, timeoutMs: number): Promise<ConnectionProbeResult> {
    return probeTcpAddress(parseHostPortOrThrow(address), timeoutMs);
  }
}

/** Throws if `address` is not host:port. */
export function parseHostPortOrThrow(address: string): HostPort {
  const parsed = parseHostPort(address);
  if (parsed !== undefined) return parsed;
  throw new Error(`"${address}" is not a valid address; use host:port, for example localhost:9093`);
}

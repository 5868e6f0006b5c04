/** Sets up a node's networking: the gRPC transport, TCP sockets and TLS. */
import type {
  CertificateExpiry,
  InjectableIoPorts,
  Sockets,
  TokenVerifier,
} from '@relevo/base/ports';
import { GrpcTransport } from './grpc-transport.ts';
import type { GrpcTransportOptions } from './grpc-transport.ts';
import { JwtVerifier } from './jwt-verifier.ts';
import type { JwtOptions } from './jwt-verifier.ts';
import { SharedPortRegistry } from './shared-port-registry.ts';
import type { SharedPortRegistryOptions } from './shared-port-registry.ts';
import { NodeTls } from './node-tls.ts';
import type { PortTls } from './shared-port.ts';
import { NodeSockets } from './sockets.ts';
import type { TlsSettings } from './tls-files.ts';

export interface NetworkStackOptions extends Omit<SharedPortRegistryOptions, 'tls'> {
  readonly tls?:
    | {
        readonly settings: TlsSettings;
        readonly listeners: readonly (Omit<PortTls, 'node' | 'threadBudget'> & {
          readonly address: string;
        })[];
        /** Whether outgoing connections to other nodes use TLS. */
        readonly isDialed: boolean;
      }
    | undefined;
  readonly jwt?: JwtOptions | undefined;
}

export interface NetworkStack {
  readonly transport: GrpcTransport;
  readonly sockets: Sockets;
  readonly listenPorts: SharedPortRegistry;
  readonly tokens: TokenVerifier | undefined;
  readonly certificates: () => readonly CertificateExpiry[];
  /** Returns why the TLS files on disk were rejected, or undefined if they are in use. */
  readonly tlsRefusal: () => string | undefined;
  /** Stops looking for new certificates. */
  readonly closeTls: () => void;
}

/** Throws an Error that says what to do if the TLS files cannot be used. */
export function createNetworkStack(
  { tls, jwt, ...options }: NetworkStackOptions,
  deps: Pick<GrpcTransportOptions, 'logger' | 'clients' | 'describe'> &
    Pick<InjectableIoPorts, 'threadBudget'>,
): NetworkStack {
  const node = tls && new NodeTls(tls.settings, deps.logger);
  const { threadBudget } = deps;
  const secured =
    node && tls.listeners.map((one) => [one.address, { ...one, node, threadBudget }] as const);
  const listenPorts = new SharedPortRegistry({ ...options, tls: new Map(secured) });
  return {
    transport: new GrpcTransport({
      ...deps,
      listenPorts,
      tls: tls?.isDialed === true ? node?.connect : undefined,
    }),
    sockets: new NodeSockets(deps.clients, listenPorts),
    listenPorts,
    tokens: jwt && new JwtVerifier(jwt, deps.logger),
    certificates: () => node?.expiry() ?? [],
    tlsRefusal: () => node?.refusal,
    closeTls: () => node?.close(),
  };
}

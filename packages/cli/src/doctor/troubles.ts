/** The doctor's messages about an address at which no Relevo node can be reached, with advice on fixing it. */
import type {
  AddressProbeResults,
  ProbedIpAddress,
  DetectedService,
  UnexpectedService,
} from './facts.ts';

export const isLoopback = (host: string): boolean => /^(localhost|127\..*|::1)$/i.test(host);

/** Returns a message that says why the DNS lookup of the host failed, or undefined if it succeeded. */
export function dnsFailureText({ host, resolution }: AddressProbeResults): string | undefined {
  switch (resolution.kind) {
    case 'resolved':
      return resolution.ips.length > 0 ? undefined : `the name ${host} has no address`;
    case 'unknown':
      return `the name ${host} is unknown here`;
    case 'silent':
      return `the lookup of ${host} got no answer within ${resolution.waitedMs} ms`;
    case 'failed':
      return `the lookup of ${host} failed: ${resolution.reason}`;
  }
}

export const didProbeConnect = ({ connection }: ProbedIpAddress): boolean =>
  connection.kind === 'connected';

/** The result of connecting to one IP address of a name. */
export function connectionResultText({ connection }: ProbedIpAddress): string {
  switch (connection.kind) {
    case 'connected':
      return 'connected';
    case 'refused':
      return 'connection refused, nothing listens on that port';
    case 'silent':
      return `no answer within ${connection.waitedMs} ms`;
    case 'unreachable':
      return `no route to host (${connection.reason})`;
    case 'failed':
      return connection.reason;
  }
}

export const ipConnectionResultsText = (endpoints: readonly ProbedIpAddress[]): string =>
  endpoints.map((endpoint) => `${endpoint.ip} ${connectionResultText(endpoint)}`).join('; ');

/** What to check, depending on how the connections failed. */
export function connectionAdvice({ host, port, endpoints }: AddressProbeResults): string {
  const kinds = new Set(endpoints.map(({ connection }) => connection.kind));
  if (kinds.has('refused')) {
    const itself = isLoopback(host) ? `; inside a container, ${host} is the container itself` : '';
    return (
      `start the broker, or use the port of its listener.grpc (for containers: the published port)` +
      `${itself}`
    );
  }
  if (kinds.has('silent')) {
    return (
      `check that the host is up, and that firewalls and security groups allow TCP port ${port} from ` +
      `here`
    );
  }
  if (kinds.has('unreachable')) {
    return `this machine has no route to that network: use an address that it can reach`;
  }
  return 'check the network between this machine and that address';
}

export const isRelevoNode = (
  service: DetectedService | undefined,
): service is Exclude<DetectedService, UnexpectedService> =>
  service?.kind === 'relevo' || service?.kind === 'restricted';

/** Describes, for the user, the service that was found on a port instead of a usable Relevo node. */
export function unexpectedServiceText(stranger: UnexpectedService): string {
  switch (stranger.kind) {
    case 'grpc':
      return `a gRPC server answers that is not a Relevo broker (${stranger.said})`;
    case 'http2':
      return 'an HTTP/2 server without gRPC answers';
    case 'http':
      return stranger.ofRelevo
        ? 'the HTTP port of a Relevo broker answers, not its gRPC port'
        : `an HTTP server answers ("${stranger.said}")`;
    case 'tls':
      return `a TLS port answers${stranger.protocol === '' ? '' : ` (${stranger.protocol})`}`;
    case 'handshake':
      return stranger.said;
    case 'login':
    case 'unchecked':
      return `a Relevo broker answers, but does not let this client in: ${stranger.said}`;
    case 'kafka':
      return 'a port for Kafka clients answers, of Relevo or of Kafka';
    case 'other':
      return `an unknown service answers ("${stranger.said}")`;
    case 'closes':
      return 'connections are accepted and closed at once';
    case 'mute':
      return 'connections are accepted, but nothing is sent';
  }
}

export function unexpectedServiceAdvice(stranger: UnexpectedService): string {
  switch (stranger.kind) {
    case 'http':
      return stranger.ofRelevo
        ? 'use the port of listener.grpc (9093 by default), not the one of listener.http'
        : "use the port of the broker's listener.grpc";
    case 'tls':
      return 'use --tls, or --ca FILE for your own CA; if you do, this is not the port of a listener.grpc';
    case 'handshake':
      return stranger.advice;
    case 'login':
      return 'check --user and its password, --token-file, or --tls-cert; the login of a profile is only sent to its own addresses';
    case 'unchecked':
      return 'try again; if it stays, check that the broker reaches a majority of the controllers, and the identity provider';
    case 'closes':
      return (
        'usually a published port or a proxy without a broker behind it: start the broker, and let its ' +
        'listener.grpc listen on 0.0.0.0 instead of 127.0.0.1 if connections come from outside'
      );
    case 'mute':
      return (
        'check whether the broker hangs or is stopped (its log, its CPU), and whether there is a proxy ' +
        'in between'
      );
    case 'grpc':
    case 'http2':
    case 'kafka':
    case 'other':
      return 'use the port of listener.grpc of a Relevo broker (9093 by default)';
  }
}

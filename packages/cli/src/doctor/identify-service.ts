/**
 * Finds out what listens on a port that is not a Relevo node. It sends an HTTP/2 preface, a TLS handshake,
 * Kafka's ApiVersions request and an HTTP request, each on its own connection, and looks at the answers.
 */
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import {
  HTTP2_PROBE,
  KAFKA_PROBE,
  isHttp2Response,
  isKafkaResponse,
} from '@relevo/runtime/protocol-probes';
import { asError } from '../exit-codes.ts';
import type { UnexpectedService } from './facts.ts';
import { formatHostPort } from './reach.ts';

export interface Endpoint {
  /** The host name as given; sent in the TLS handshake. */
  readonly host: string;
  readonly ip: string;
  readonly port: number;
}

/** At most this much of each answer is read. */
const READ_BYTES_MAX = 4096;
const SAID_LENGTH_MAX = 80;

const TLS_ALERT = 21;

/** Identifies the service at a port. `grpcSaid` is the error of a gRPC call, if the server itself sent it. */
export async function identifyServiceAtPort(
  endpoint: Endpoint,
  grpcSaid: string | undefined,
  limitMs: number,
): Promise<UnexpectedService> {
  const [answer, protocol, kafka, ready] = await Promise.all([
    exchange(endpoint, HTTP2_PROBE, limitMs),
    tlsProtocol(endpoint, limitMs),
    exchange(endpoint, KAFKA_PROBE, limitMs),
    readiness(endpoint, limitMs),
  ]);
  const { bytes } = answer;
  if (protocol !== undefined) return { kind: 'tls', protocol };
  if (isHttp2Response(bytes)) {
    return grpcSaid === undefined ? { kind: 'http2' } : { kind: 'grpc', said: grpcSaid };
  }
  if (/^HTTP\/1\.[01] /.test(bytes.toString('latin1'))) {
    return { kind: 'http', said: firstLine(bytes), ofRelevo: ready };
  }
  if (ready) return { kind: 'http', said: 'HTTP/1.1', ofRelevo: true };
  if (bytes[0] === TLS_ALERT && bytes[1] === 3) return { kind: 'tls', protocol: '' };
  if (isKafkaResponse(kafka.bytes)) return { kind: 'kafka' };
  const other = bytes.length > 0 ? bytes : kafka.bytes;
  if (other.length > 0) return { kind: 'other', said: firstLine(other) };
  return { kind: answer.closed ? 'closes' : 'mute' };
}

/** Returns the first line of a server's response, shortened and with unprintable characters replaced by dots. */
function firstLine(bytes: Buffer): string {
  const [line = ''] = bytes.toString('latin1').split(/\r?\n/);
  return line.slice(0, SAID_LENGTH_MAX).replaceAll(/[^\u0020-\u007e]/g, '.');
}

interface Exchanged {
  readonly bytes: Buffer;
  readonly closed: boolean;
}

/** Sends `question` on a new TCP connection, and returns the first bytes of the reply, if any arrive in time. */
function exchange({ ip, port }: Endpoint, question: Buffer, limitMs: number): Promise<Exchanged> {
  return new Promise((resolve) => {
    const socket: Socket = connect({ host: ip, port });
    const chunks: Buffer[] = [];
    let length = 0;
    const settle = (closed: boolean): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve({ bytes: Buffer.concat(chunks), closed });
    };
    const timer = setTimeout(() => settle(false), limitMs);
    socket.once('connect', () => socket.write(question));
    socket.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      length += chunk.length;
      const enough = length >= 9 || chunk.includes('\n');
      if (enough || length >= READ_BYTES_MAX) settle(false);
    });
    socket.on('error', () => settle(true));
    socket.once('close', () => settle(true));
  });
}

/**
 * Tries a TLS handshake, and returns the negotiated ALPN protocol, such as `h2`. Returns '' if the
 * port speaks TLS but agrees on no protocol, and undefined if it does not speak TLS.
 */
function tlsProtocol({ host, ip, port }: Endpoint, limitMs: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connectTls({
      host: ip,
      port,
      // Nothing is sent on this connection, so the certificate does not matter.
      rejectUnauthorized: false,
      ALPNProtocols: ['h2', 'http/1.1'],
      ...(isIP(host) === 0 && { servername: host }),
    });
    const settle = (protocol: string | undefined): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(protocol);
    };
    const timer = setTimeout(() => settle(undefined), limitMs);
    socket.once('secureConnect', () => {
      const chosen = socket.alpnProtocol;
      settle(typeof chosen === 'string' ? chosen : '');
    });
    socket.on('error', (thrown) => {
      const { code } = asError(thrown) as NodeJS.ErrnoException;
      settle(/ALERT/.test(code ?? '') ? '' : undefined);
    });
    socket.once('close', () => settle(undefined));
  });
}

/** Whether the port answers `GET /readyz` in the way that a Relevo broker's HTTP listener does. */
async function readiness({ ip, port }: Endpoint, limitMs: number): Promise<boolean> {
  try {
    const signal = AbortSignal.timeout(limitMs);
    const response = await fetch(`http://${formatHostPort(ip, port)}/readyz`, { signal });
    const answer: unknown = await response.json();
    if (typeof answer !== 'object' || answer === null || !('status' in answer)) return false;
    return answer.status === 'ok' || answer.status === 'failing';
  } catch {
    // The port gave no JSON response over HTTP, so it is not a broker's HTTP listener.
    return false;
  }
}

/** Finds out whether a port at which gRPC has failed serves Kafka's protocol or HTTP instead. */
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { parseHostPortOrThrow } from './grpc-dialer.ts';
import { HTTP2_PROBE, KAFKA_PROBE, isHttp2Response, isKafkaResponse } from './protocol-probes.ts';
import type { TlsConnect } from './tls-connect.ts';

const ANSWER_MS_MAX = 3_000;
const ANSWER_BYTES = 'HTTP/1.1 200'.length;

/** Detects whether an address serves Kafka's protocol or HTTP instead of gRPC. Undefined if not, or if unsure. */
export async function detectNonGrpcProtocol(
  address: string,
  tls: TlsConnect | undefined,
): Promise<'Kafka' | 'HTTP' | undefined> {
  const ask = (question: Buffer | string): Promise<Buffer> => firstAnswer(address, question, tls);
  const first = await ask(HTTP2_PROBE);
  // A Kafka server does not answer the HTTP/2 preface, and an HTTP/1 server sends a status line.
  // Any other reply rules out both.
  if (first.length > 0 && !String(first).startsWith('HTTP/')) return undefined;
  const readiness = `GET /readyz HTTP/1.1\r\nhost: ${address}\r\n\r\n`;
  const isKafka = isKafkaResponse(await ask(KAFKA_PROBE));
  // A 5xx status proves nothing: a proxy or a starting broker can send it on a gRPC port too.
  if (!isKafka && !/^HTTP\/1\.[01] [1-4]/.test(String(await ask(readiness)))) return undefined;
  // Try HTTP/2 again: a port for several protocols may have begun to serve gRPC in the meantime.
  if (isHttp2Response(await ask(HTTP2_PROBE))) return undefined;
  return isKafka ? 'Kafka' : 'HTTP';
}

/** Sends a probe and returns the first bytes of the answer, or none. It does not keep the process alive. */
function firstAnswer(
  address: string,
  question: Buffer | string,
  tls: TlsConnect | undefined,
): Promise<Buffer> {
  const { host, port } = parseHostPortOrThrow(address);
  return new Promise((resolve) => {
    let answer = Buffer.alloc(0);
    const plain = connect({ host, port }).unref();
    const settle = (): void => {
      clearTimeout(timer);
      plain.destroy();
      resolve(answer);
    };
    const timer = setTimeout(settle, ANSWER_MS_MAX).unref();
    const ask = (socket: Socket): void => {
      socket.on('data', (bytes: Buffer) => {
        answer = Buffer.concat([answer, bytes]);
        if (answer.length >= ANSWER_BYTES) settle();
      });
      socket.write(question);
    };
    plain.on('error', settle).once('close', settle);
    plain.once('connect', () => {
      if (tls === undefined) ask(plain);
      else tls(plain, host).then(ask, settle);
    });
  });
}

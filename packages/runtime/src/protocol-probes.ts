/** Probe messages for HTTP/2 and Kafka. A server's replies to them show which protocol it speaks. */

const HTTP2_PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const EMPTY_SETTINGS = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
const SETTINGS_FRAME = 4;

export const HTTP2_PROBE: Buffer = Buffer.concat([HTTP2_PREFACE, EMPTY_SETTINGS]);

export const isHttp2Response = (bytes: Buffer): boolean =>
  bytes.length >= 9 && bytes[3] === SETTINGS_FRAME;

const KAFKA_CORRELATION = 0x52_6c_76_6f;

/** ApiVersions, version 0, without a client id. Every Kafka since 0.10 answers it. */
export const KAFKA_PROBE: Buffer = ((): Buffer => {
  const request = Buffer.alloc(14);
  request.writeInt32BE(10, 0);
  request.writeInt16BE(18, 4);
  request.writeInt32BE(KAFKA_CORRELATION, 8);
  request.writeInt16BE(-1, 12);
  return request;
})();

export const isKafkaResponse = (bytes: Buffer): boolean =>
  bytes.length >= 8 && bytes.readInt32BE(4) === KAFKA_CORRELATION;

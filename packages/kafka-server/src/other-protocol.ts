/**
 * Recognizes TLS, gRPC or HTTP by a connection's first bytes, and returns an error message. A Kafka
 * client's first bytes match none of them: they are the size of a small request.
 */
export function wrongProtocolMessage(first: Uint8Array): string | undefined {
  if (first[0] === 0x16 && first[1] === 3) {
    return 'the client speaks TLS, which this listener does not: set security.protocol=PLAINTEXT for it';
  }
  const start = String.fromCharCode(...first.subarray(0, 3));
  if (start === 'PRI') return 'the client speaks gRPC: it must use the port of listener.grpc';
  if (/^[A-Z]{3}/.test(start))
    return 'the client speaks HTTP: it must use the port of listener.http';
  return undefined;
}

const PRODUCE = 0;

/** Why an API is not served, and what to do. */
export const unsupportedApiMessage = (apiKey: number): string =>
  `API ${apiKey} is not supported (ApiVersions lists what is)`;

/** Why a version of an API is not served, and what to do. */
export const unsupportedVersionMessage = (apiKey: number, version: number): string =>
  apiKey === PRODUCE
    ? `the client uses a record format from before Kafka 0.11 (version ${version} of Produce), which is not supported: use a newer one`
    : `version ${version} of API ${apiKey} is not supported (ApiVersions lists what is)`;

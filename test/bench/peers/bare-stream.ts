import { Client, Metadata, credentials, type ClientDuplexStream } from '@grpc/grpc-js';
import { withoutGrpcRetryBuffer } from '@relevo/runtime/grpc-internals';
import { GRPC_CHANNEL_OPTIONS } from '@relevo/runtime/grpc-options';
import { PATHS, raw } from '../baseline-wire.ts';

/**
 * Opens a stream to a `bare-server.ts`, which passes its messages on to the ports in `followers`. An
 * answer is a 32-bit count of the messages that all of them have on the disk.
 */
export function replicate(
  port: number,
  followers: readonly number[],
): ClientDuplexStream<Buffer, Buffer> {
  const client = new Client(
    `127.0.0.1:${port}`,
    credentials.createInsecure(),
    GRPC_CHANNEL_OPTIONS,
  );
  withoutGrpcRetryBuffer(client.getChannel());
  const metadata = new Metadata();
  metadata.set('followers', JSON.stringify(followers));
  return client
    .makeBidiStreamRequest(PATHS.replicate, raw.requestSerialize, raw.responseDeserialize, metadata)
    .once('status', () => client.close());
}

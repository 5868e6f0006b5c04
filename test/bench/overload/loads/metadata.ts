/** Each client asks for the leaders of all partitions once a second, with one request at a time. MQTT has no such request. */
import assert from 'node:assert/strict';
import { Agent } from 'node:http';
import { connect, type ClientHttp2Session } from 'node:http2';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { pause } from '../../../lib/wait.ts';
import { eachClient, type Load } from './load.ts';
import {
  grpcCall,
  grpcFrame,
  httpCall,
  kafkaFrame,
  kafkaPipeline,
  reconnecting,
  sizeOf,
} from './wires.ts';

const EVERY_MS = 1000;
/** Answers are not decoded. No protocol describes a partition with three replicas in fewer bytes. */
const PARTITION_BYTES_MIN = 8;
const WINDOW_BYTES = 2 ** 22;

export const metadata: Load = async (order, tally) => {
  const { protocol, topics } = order;
  assert(protocol !== 'mqtt');
  const bytesMin = topics.count * topics.partitions * PARTITION_BYTES_MIN;
  return () =>
    eachClient(order, async (address) => {
      const ask = ASKERS[protocol](address);
      const attempt = async (): Promise<void> =>
        assert((await ask()) >= bytesMin, 'the answer lacks partitions');
      for (;;) await Promise.all([tally.insist(attempt), pause(EVERY_MS)]);
    });
};

/** Each returns a function that asks once, and resolves to the size of the answer. */
const ASKERS = {
  kafka(address: string) {
    const pipeline = reconnecting(() => kafkaPipeline(address));
    const frame = kafkaFrame(MetadataApi, metadataRequest({ topics: null }), 12);
    return async () => (await pipeline().ask(frame)).readInt32BE();
  },
  grpc(address: string) {
    let session: ClientHttp2Session | undefined;
    return () => {
      if (session === undefined || session.closed || session.destroyed) {
        session = connect(
          `http://${address}`,
          { settings: { initialWindowSize: WINDOW_BYTES } },
          (open) => open.setLocalWindowSize(WINDOW_BYTES),
        );
        // The call reports the errors of its session.
        session.on('error', () => undefined);
      }
      return sizeOf(grpcCall(session, 'Metadata/GetMetadata').end(grpcFrame(Buffer.alloc(0))));
    };
  },
  http(address: string) {
    const agent = new Agent({ keepAlive: true });
    return () => httpCall(address, { path: '/v1/partitions', agent }).then(sizeOf);
  },
};

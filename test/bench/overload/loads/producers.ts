/**
 * Short-lived producers, as in serverless functions. Each connects, writes one record for each partition, and leaves. It
 * has a producer id of its own, over HTTP an idempotency key, and over MQTT a persistent session.
 */
import { randomUUID } from 'node:crypto';
import { producerEpoch, producerId } from '@relevo/base/ids';
import { InitProducerIdApi } from '@relevo/kafka-protocol/gen/apis';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/runtime/crc32c';
import type { Protocol } from '../rows.ts';
import { ask, leadersOf } from '../site.ts';
import { connectSdk, eachClient, times, type Load, type Order } from './load.ts';
import {
  checkCode,
  disconnect,
  httpCall,
  kafkaPipeline,
  mqttPipeline,
  produce,
  produceFrame,
  publishPacket,
  sizeOf,
} from './wires.ts';

const VALUE = Buffer.from('x');
/** Kafka does not serve the next version, which is unstable. */
const INIT_VERSION = 5;

/** The whole life of one producer. */
type Life = (address: string) => Promise<unknown>;

export const producers: Load = async (order, tally) => {
  const live = await LIVES[order.protocol](order);
  await tally.insist(() => live(order.addresses[0]));
  return () =>
    eachClient(order, async (address) => {
      for (;;) await tally.insist(() => live(address));
    });
};

const LIVES: Record<Protocol, (order: Order) => Promise<Life> | Life> = {
  async kafka({ addresses, topics: { name } }) {
    const leaders = await leadersOf(addresses[0], name);
    return async (address) => {
      const given = await ask(
        address,
        InitProducerIdApi,
        initProducerIdRequest({ transactionalId: null }),
        INIT_VERSION,
      );
      checkCode(given);
      const builder = new BatchBuilder();
      builder.append(null, VALUE, NO_HEADERS, Date.now());
      const batch = builder.build(
        {
          producerId: producerId(given.producerId),
          producerEpoch: producerEpoch(given.producerEpoch),
          baseSequence: 0,
        },
        crc32c,
      );
      const writes = leaders.map((leader) => {
        const pipeline = kafkaPipeline(leader.address);
        return produce(pipeline, produceFrame(name, leader.partitions, batch)).finally(() =>
          pipeline.socket.destroy(),
        );
      });
      await Promise.all(writes);
    };
  },
  // These share a connection, because the start of a client would cost the load far more than the brokers.
  async grpc(order) {
    const relevo = await connectSdk(order);
    const records = times(order.topics.partitions, (partition) => ({
      topic: order.topics.name,
      partition,
      value: VALUE,
    }));
    return async () => {
      // Producers with the default options would share one id.
      const producer = relevo.producer({ lingerMs: 1 });
      try {
        await producer.send(records);
      } finally {
        await producer.close();
      }
    };
  },
  http({ topics: { name, partitions } }) {
    const body = Buffer.from(
      JSON.stringify({
        records: times(partitions, (partition) => ({ partition, value: String(VALUE) })),
      }),
    );
    const path = `/v1/topics/${name}/records`;
    return (address) =>
      httpCall(address, { path, body, headers: { 'idempotency-key': randomUUID() } }).then(sizeOf);
  },
  mqtt({ topics: { name, partitions } }) {
    const packets = times(partitions, (at) => publishPacket(`${name}/${at}`, VALUE, at + 1));
    return async (address) => {
      const pipeline = mqttPipeline(address, { clientId: randomUUID(), clean: false });
      await Promise.all(packets.map((packet) => pipeline.ask(packet)));
      disconnect(pipeline);
    };
  },
};

/**
 * Producers that offer five times the capacity, in records of 10 kB with acks=all or QoS 1. Each keeps up to 32 MB
 * unanswered, and drops what finds this buffer full. The capacity is their best rate with a few small buffers.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { Agent } from 'node:http';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/runtime/crc32c';
import { pause } from '../../../lib/wait.ts';
import type { Protocol } from '../rows.ts';
import { leadersOf } from '../site.ts';
import { connectSdk, eachClient, nowS, times, type Load, type Order } from './load.ts';
import {
  httpCall,
  kafkaPipeline,
  mqttPipeline,
  produce,
  produceFrame,
  publishPacket,
  reconnecting,
  sizeOf,
} from './wires.ts';

const VALUE = Buffer.from(randomBytes(5000).toString('hex'));
const RECORDS_PER_SEND = 25;
const SEND_MB = (RECORDS_PER_SEND * VALUE.length) / 1e6;
const UNANSWERED_MAX = 32 / SEND_MB;
/** The unanswered sends of each producer in the search for the peak. The first trial warms the brokers up. */
const TRIALS = [2, 1, 4, 12];
const OVERLOAD = 5;
const OFFER_EVERY_MS = 10;

type Send = () => Promise<unknown>;

export const greedy: Load = async (order, tally) => {
  const sends = await eachClient(order, async (address) => {
    const send = await SENDERS[order.protocol](address, order);
    return () => tally.insist(send, SEND_MB);
  });
  const rates = [];
  for (const unanswered of TRIALS) {
    const [startS, startMb] = [nowS(), tally.work];
    const keepSending = async (send: Send): Promise<void> => {
      while (nowS() < startS + order.seconds / 20) await send();
    };
    await Promise.all(sends.flatMap((send) => times(unanswered, () => keepSending(send))));
    rates.push((tally.work - startMb) / (nowS() - startS));
  }
  tally.peakPerS = Math.max(...rates);
  const sendsPerS = (OVERLOAD * tally.peakPerS) / SEND_MB / sends.length;
  return () => Promise.all(sends.map((send) => offer(send, sendsPerS)));
};

async function offer(send: Send, perS: number): Promise<never> {
  let unanswered = 0;
  for (let dueS = nowS(); ; await pause(OFFER_EVERY_MS)) {
    for (const untilS = nowS(); dueS < untilS; dueS += 1 / perS) {
      if (unanswered >= UNANSWERED_MAX) continue;
      unanswered++;
      void send().then(() => unanswered--);
    }
  }
}

const SENDERS: Record<Protocol, (address: string, order: Order) => Promise<Send> | Send> = {
  // Like librdkafka as shipped: no idempotence, one partition in a request, and any number of requests in flight.
  async kafka(address, { topics: { name } }) {
    const builder = new BatchBuilder();
    times(RECORDS_PER_SEND, () => builder.append(null, VALUE, NO_HEADERS, Date.now()));
    const batch = builder.build({}, crc32c);
    const sends = (await leadersOf(address, name)).flatMap((leader) => {
      const pipeline = reconnecting(() => kafkaPipeline(leader.address));
      return leader.partitions
        .map((partition) => produceFrame(name, [partition], batch))
        .map((frame) => () => produce(pipeline(), frame));
    });
    let turn = 0;
    return () => sends[turn++ % sends.length]();
  },
  async grpc(_, order) {
    const producer = (await connectSdk(order)).producer();
    const records = times(RECORDS_PER_SEND, () => ({ topic: order.topics.name, value: VALUE }));
    return () => producer.send(records);
  },
  http(address, { topics: { name } }) {
    const agent = new Agent({ keepAlive: true });
    const body = Buffer.from(
      JSON.stringify({ records: times(RECORDS_PER_SEND, () => ({ value: String(VALUE) })) }),
    );
    return () =>
      httpCall(address, { path: `/v1/topics/${name}/records`, agent, body }).then(sizeOf);
  },
  mqtt(address, { topics: { name } }) {
    const pipeline = reconnecting(() => mqttPipeline(address, { clientId: randomUUID() }));
    // The packet id is between these bytes and the payload.
    const heads = times(RECORDS_PER_SEND, (at) =>
      publishPacket(`${name}/${at}`, VALUE, 1).subarray(0, -VALUE.length - 2),
    );
    let id = 0;
    const publish = (head: Buffer): Promise<unknown> => {
      id = (id % 0xffff) + 1;
      return pipeline().ask(head, Buffer.from([id >> 8, id & 0xff]), VALUE);
    };
    return () => Promise.all(heads.map(publish));
  },
};

/**
 * All members of a group start at once, and restart when each has its partition. Over MQTT they share a subscription, and
 * restart when each has subscribed. `members.py` is this load for Kafka's protocol. HTTP has no members.
 */
import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { until } from '../../../lib/wait.ts';
import { connectSdk, eachClient, type Load, type Order, type Tally } from './load.ts';
import { disconnect, mqttPipeline } from './wires.ts';

export const members: Load = async (order, tally) => {
  const round = order.protocol === 'mqtt' ? mqttRound : sdkRound;
  await round({ ...order, clients: 1 }, tally);
  return () => tally.rounds(() => round(order, tally));
};

async function sdkRound(order: Order, tally: Tally): Promise<void> {
  const { name } = order.topics;
  const served = new Set<number>();
  const clients = await eachClient(order, async (_, at) => {
    const relevo = await tally.insist(() => connectSdk(order), 0);
    relevo
      .consumer({
        group: name,
        topics: [name],
        from: 'latest',
        onAssigned({ partitions }) {
          if (partitions.length === 0 || served.has(at)) return;
          served.add(at);
          tally.work++;
        },
      })
      .run({ handler: () => undefined })
      .catch((error: unknown) => tally.failed(error));
    return relevo;
  });
  await until('a partition for each member', () => served.size === order.clients, {
    deadlineMs: 120_000,
  });
  await Promise.all(clients.map((relevo) => relevo.close()));
}

async function mqttRound(order: Order, tally: Tally): Promise<void> {
  const { name } = order.topics;
  const subscribe = generate({
    cmd: 'subscribe',
    messageId: 1,
    subscriptions: [{ topic: `$share/devices/${name}/#`, qos: 1 }],
  });
  const pipelines = await eachClient(order, (address, at) =>
    tally.insist(async () => {
      const pipeline = mqttPipeline(address, { clientId: `member-${at}` });
      const answer = await pipeline.ask(subscribe);
      assert(answer.cmd === 'suback' && answer.granted[0] === 1, 'the subscription was refused');
      return pipeline;
    }),
  );
  pipelines.forEach(disconnect);
}

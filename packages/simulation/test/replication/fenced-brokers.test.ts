/** A leader whose disk hangs, or that is cut off from the other brokers, keeps no client waiting. */
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { ProduceService, plainRecord, sendRequest } from '@relevo/rpc/gen/client/produce';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedKafkaProducer } from '@relevo/simulation/kafka/kafka-producer';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { generate, parser } from 'mqtt-packet';
import { expect, test } from 'vitest';
import { publish } from '../stages/mirror-devices.ts';

const WAIT_MS_MAX = 4500;
const topic = 'door';

/** Returns a function that publishes, and resolves with the answer. */
async function connectDevice(world: SimulationWorld, host: string) {
  const { sockets } = await world.boot('device');
  let answered: (what: string) => void, socket;
  const incoming = parser().on('packet', ({ cmd }) => answered(cmd));
  await sockets.connect(`${host}:1883`, 1000, (opened) => {
    socket = opened;
    return {
      onBytes: (bytes) => void incoming.parse(Buffer.from(bytes)),
      onEnd: () => answered('closed'),
    };
  });
  const ask = (packet) =>
    new Promise<string>((resolve) => {
      answered = resolve;
      socket.send([generate({ messageId: 1, ...packet })]);
    });
  await ask({ cmd: 'connect', clientId: 'device' });
  return () => ask(publish('open'));
}

async function start(world: SimulationWorld, isController: boolean) {
  const settings = {
    ...SIMULATED_KAFKA_LISTENER_SETTINGS,
    'listener.mqtt': '0.0.0.0:1883',
    'mqtt.topics': '#=door',
  };
  const cluster = new SimulatedCluster(world, {
    snapshotEntries: 1,
    settings: (id) => JSON.parse(JSON.stringify(settings).replaceAll('{host}', `broker-${id}`)),
  });
  await cluster.start();
  const { admin } = await bootSimulatedClient(world, 'client', cluster.addresses);
  const id = ((await admin.describeCluster()).controllerId + (isController ? 0 : 1)) % 3;
  await admin.createTopic({ topic, assignment: [[...new Set([id, ...cluster.ids])]] });
  const clients = await SimulatedKafkaClientFactory.start(world);
  const kafka = clients.connect('user', { software: 'librdkafka', requestTimeoutsMs: [30_000] });
  const producer = new SimulatedKafkaProducer(kafka, { lingerMs: 0, deliveryTimeoutMs: 60_000 });
  const plain = (await world.boot('plain')).transport.dial(cluster.addressOf(id));
  const publishOne = await connectDevice(world, cluster.hostOf(id));
  const request = sendRequest({ topic, records: [plainRecord()] });
  const writeAll = () =>
    Promise.all(
      Object.entries({
        Kafka: producer.send({ topic, partition: 0, key: 'k', value: 'v' }).then(() => 'written'),
        gRPC: plain
          .call(ProduceService.send, request, { deadlineMs: 60_000 })
          .then(() => 'written', String),
        MQTT: publishOne(),
      }).map(([name, answer]) => world.within(`a write over ${name}`, WAIT_MS_MAX, answer)),
    );
  await writeAll();
  await world.sleep(4000);
  const listsItself = async () =>
    (await kafka.call(id, MetadataApi, metadataRequest())).brokers.some(
      ({ nodeId }) => nodeId === id,
    );
  return { cluster, admin, id, writeAll, listsItself };
}

test.each([false, true])('a hung disk (active controller: %s)', async (isController) => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const { cluster, admin, id, writeAll } = await start(world, isController);
    const { disk } = cluster.process(id);
    disk.delaysWrites = true;
    disk.hang();
    expect(await writeAll()).toEqual(['written', 'written', 'puback']);

    // The voter's log now lags behind its metadata, and must not get a snapshot of that.
    for (const name of 'abcd') await admin.createTopic({ topic: name, replicationFactor: 2 });
    await world.sleep(500);
    const lines = world.recordLines();
    const { latency } = disk;
    disk.latency = { ...latency, sync: { ...latency.sync, meanMs: 100 } };
    disk.unhang();
    const isTaken = ({ event }) => event === 'snapshot of the metadata log taken';
    await world.until('a snapshot', () => lines.some(isTaken), 10_000);
    await cluster.process(id).kill({ unsynced: 'keep' });
    disk.latency = latency;
    await cluster.start([id]);
  });
});

test('a cut link', async () => {
  const world = new SimulationWorld({ seed: 1 });
  await world.run(async () => {
    const { cluster, id, writeAll, listsItself } = await start(world, false);
    const mend = cluster.isolate(id, { out: true, into: true }, []);
    expect(await writeAll()).toEqual(['written', expect.stringContaining('cut off'), 'closed']);
    expect(await listsItself()).toBe(false);
    mend();
    await cluster.untilReady();
    await world.sleep(1000);
    expect(await listsItself()).toBe(true);
  });
});

/** Kafka's producers write each record once, although the old leader's last answer is lost. */
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  SimulatedKafkaClientFactory,
} from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedKafkaProducer } from '@relevo/simulation/kafka/kafka-producer';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage, numbers } from '../stages/archive-stage.ts';

const CONTROLLERS = [0, 1, 2];
const [OLD, NEW] = [3, 4];

/** Writes record 0, and then record 1, which is replicated but never acknowledged. */
async function withLostAnswer(
  world: SimulationWorld,
  software: 'librdkafka' | 'apache-kafka-java',
) {
  const settings = { ...SIMULATED_KAFKA_LISTENER_SETTINGS, 'broker.session.timeout.ms': '9000' };
  const stage = new Stage(world, new SimulatedObjectStore(world), settings, 'broker', 6);
  stage.cluster.voters = CONTROLLERS;
  await stage.start();
  await stage.admin.createTopic({ topic: 't', assignment: [[OLD, NEW, 5]] });
  const clients = await SimulatedKafkaClientFactory.start(world);
  const kafka = clients.connect('user', { software, requestTimeoutsMs: [10_000] });
  const producer = new SimulatedKafkaProducer(kafka, { lingerMs: 0, deliveryTimeoutMs: 60_000 });
  const send = (value: number) =>
    producer.send({ topic: 't', partition: 0, key: 'k', value: `${value}` });
  await send(0);
  await kafka.call(NEW, MetadataApi, metadataRequest());
  world.network.setBlocked(`broker-${OLD}`, 'kafka', true);
  const unanswered = send(1);
  while ((await stage.offset('t', 'latest')) !== 2) await world.sleep(10);
  const failOver = async () => {
    await stage.cluster.process(OLD).kill({ unsynced: 'keep' });
    while (kafka.leaders('t').get(0)?.node !== NEW) await kafka.refresh(['t']);
  };
  return { stage, send, unanswered, failOver };
}

test('librdkafka: a broker becomes the leader between two batches', async () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  const { network } = world;
  const delayElection = (isLate: boolean) => {
    for (const id of CONTROLLERS) network.setBlocked(`broker-${id}`, `broker-${NEW}`, isLate);
  };
  await world.run(async () => {
    const { stage, send, unanswered, failOver } = await withLostAnswer(world, 'librdkafka');
    delayElection(true);
    network.breakConnections(`broker-${OLD}`, 'kafka');
    network.setBlocked(`broker-${OLD}`, 'kafka', false);
    await failOver();
    // The answers are delayed, so that the retry and two more batches are under way together.
    network.setBlocked(`broker-${NEW}`, 'kafka', true);
    await world.sleep(200);
    const refused = send(2);
    await world.sleep(100);
    delayElection(false);
    await world.sleep(1000);
    const afterGap = send(3);
    await world.sleep(100);
    network.heal();
    await Promise.all([unanswered, refused, afterGap]);
    expect(await stage.read('t')).toEqual(numbers(0, 4));
  });
});

test('Java: more than five batches overtake one that waits for the old leader', async () => {
  const world = new SimulationWorld({ seed: 1, limitMs: 120_000 });
  await world.run(async () => {
    const { stage, send, unanswered, failOver } = await withLostAnswer(world, 'apache-kafka-java');
    await failOver();
    await world.sleep(500);
    for (const value of numbers(2, 10)) await send(value);
    // The log has forgotten the batch's offset.
    expect(await unanswered).toMatchObject({ offset: -1 });
    expect(await stage.read('t')).toEqual(numbers(0, 10));
  });
});

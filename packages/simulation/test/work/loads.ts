/** The loads whose work is counted. All write records of 100 bytes to the topic "t", which has three replicas. */
import type { Relevo } from '@relevo/client';
import { SimulatedKafkaClientFactory } from '@relevo/simulation/kafka/kafka-clients';
import { SimulatedKafkaProducer } from '@relevo/simulation/kafka/kafka-producer';
import type { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import type { SimulationWorld } from '@relevo/simulation/world';
import { generate, parser } from 'mqtt-packet';
import type { Packet } from 'mqtt-packet';

interface Rig {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly relevo: Relevo;
}

/** Sends the records that go together, and resolves when they are done. */
type Send = () => Promise<unknown>;

export interface Load {
  readonly name: string;
  readonly records: number;
  /** How many records one `Send` sends. Default: 1. */
  readonly together?: number;
  /** Default: 1. */
  readonly partitions?: number;
  /** Connects the clients. A load without it is idle, and its `records` are seconds. */
  readonly start?: (rig: Rig) => Send | Promise<Send>;
  /** Connects the clients of an idle load. */
  readonly wait?: (rig: Rig) => Promise<unknown>;
}

const RECORD = { topic: 't', partition: 0, value: 'x'.repeat(100) };

const times = (count: number, send: (at: number) => Promise<unknown>): Promise<unknown> =>
  Promise.all(Array.from({ length: count }, (_, at) => send(at)));

/** A load of the SDK's producer. `fields` gets the number of each record. */
function produced(load: Load, fields: (number: number) => object = () => ({})): Load {
  const start = ({ relevo }: Rig): Send => {
    const producer = relevo.producer({ compression: 'none' });
    let next = 0;
    return () => times(load.together ?? 1, () => producer.send({ ...RECORD, ...fields(next++) }));
  };
  return { ...load, start };
}

/** Sends a record, and waits until the handler that `run` installs has got it. */
function handled({ world, relevo }: Rig, run: (handler: () => void) => Promise<unknown>): Send {
  const producer = relevo.producer({ compression: 'none' });
  let onHandled = (): void => undefined;
  run(() => onHandled()).catch((error: unknown) => world.fail(error));
  return async () => {
    await Promise.all([new Promise<void>((done) => (onHandled = done)), producer.send(RECORD)]);
    // The pause keeps the work for one record from overlapping with that for the next.
    await world.sleep(20);
  };
}

function transactions({ world, relevo }: Rig): Send {
  const producer = relevo.producer({ transactionalId: 'writer', compression: 'none' });
  return async () => {
    await producer.transaction(async (tx) => {
      await tx.send(RECORD);
    });
    await world.sleep(20);
  };
}

async function kafkaProducer({ world }: Rig): Promise<Send> {
  const clients = await SimulatedKafkaClientFactory.start(world);
  const kafka = clients.connect('user', { software: 'librdkafka', requestTimeoutsMs: [10_000] });
  const producer = new SimulatedKafkaProducer(kafka, { lingerMs: 0, deliveryTimeoutMs: 60_000 });
  return () => producer.send({ ...RECORD, key: 'k' });
}

async function mqttDevice({ world, cluster }: Rig): Promise<Send> {
  const { sockets } = await world.boot('device');
  let onAnswer = (): void => undefined;
  let write = (_bytes: Uint8Array): unknown => undefined;
  const answers = parser().on('packet', () => onAnswer());
  await sockets.connect(`${cluster.hostOf(0)}:1883`, 1_000, (socket) => {
    write = (bytes) => socket.send([bytes]);
    return {
      onBytes: (bytes) => void answers.parse(Buffer.from(bytes)),
      onEnd: () => world.fail(new Error('the broker has disconnected the device')),
    };
  });
  const ask = (packet: Packet): Promise<void> =>
    new Promise((resolve) => {
      onAnswer = resolve;
      write(generate(packet));
    });
  await ask({ cmd: 'connect', clientId: 'device', keepalive: 0 });
  const message = { topic: 'sensors/1', payload: RECORD.value, dup: false, retain: false };
  let messageId = 1;
  return () => ask({ cmd: 'publish', qos: 1, messageId: messageId++, ...message });
}

function idleWorkers({ world, relevo }: Rig): Promise<unknown> {
  return times(30, (at) => {
    const queue = relevo.queue({ group: `q${at % 10}`, topics: ['t'] });
    queue.run({ handler: () => undefined }).catch((error: unknown) => world.fail(error));
    return queue.start();
  });
}

const withId = (number: number) => ({ id: `id-${1e6 + number}`, partition: undefined });

export const LOADS: readonly Load[] = [
  { name: 'idle, for each second', records: 60 },
  // The time is a multiple of the periods of an idle worker's messages.
  { name: 'idle with 30 workers', records: 72, wait: idleWorkers },
  produced({ name: 'single records', records: 200 }),
  produced({ name: 'batches of 100', records: 5_000, together: 100 }),
  produced({ name: '20 partitions', records: 600, together: 20, partitions: 20 }, (number) => ({
    partition: number % 20,
  })),
  produced({ name: 'single records with ids', records: 100 }, withId),
  produced({ name: 'batches of 100 with ids', records: 1_000, together: 100 }, withId),
  produced({ name: '100 ids with one key', records: 1_000, together: 100 }, (number) => ({
    ...withId(number),
    key: 'k',
  })),
  { name: 'transactions of one record', records: 100, start: transactions },
  {
    name: 'a group that commits each',
    records: 100,
    start: (rig) =>
      handled(rig, (handler) =>
        rig.relevo
          .consumer({ group: 'g', topics: ['t'], from: 'earliest', autoCommitIntervalMs: 10 })
          .run({ handler }),
      ),
  },
  {
    name: 'jobs',
    records: 100,
    start: (rig) =>
      handled(rig, (handler) => rig.relevo.queue({ group: 'q', topics: ['t'] }).run({ handler })),
  },
  { name: 'a Kafka producer', records: 200, start: kafkaProducer },
  { name: 'an MQTT device with QoS 1', records: 200, start: mqttDevice },
];

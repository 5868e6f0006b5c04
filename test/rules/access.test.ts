/**
 * Every RPC, Kafka API and MQTT request asks Access. Only the broker that the client is connected to refuses,
 * so a route that leaves the check to the leader or the coordinator fails too.
 */
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import {
  SIMULATED_KAFKA_LISTENER_SETTINGS,
  simulatedKafkaProxySettings,
} from '@relevo/simulation/kafka/kafka-clients';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import { SIMULATED_CLUSTER_SECRET, SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { generate, parser } from 'mqtt-packet';
import { expect, test } from 'vitest';
import {
  LISTINGS,
  OPEN,
  REFUSAL,
  createSecrets,
  textOf,
  valuesFor,
} from '../lib/intruding-requests.ts';
import { grpcSamples, kafkaSamples } from '../lib/sample-requests.ts';

await loadSchemaParsers();
const GRPC = await grpcSamples();
const KAFKA = await kafkaSamples();
const MESSAGE = { topic: 'doors/1', payload: 'intruder', retain: true };
/** By name: fields of the CONNECT, and the packets that follow it. */
const MQTT = [0, 1, 2].flatMap((qos) => [
  [`MQTT will ${qos}`, { will: { ...MESSAGE, qos } }],
  // A refusal of QoS 0 has no answer, so another publish follows.
  [`MQTT publish ${qos}`, {}, ...[qos, 1].map((qos) => ({ cmd: 'publish', ...MESSAGE, qos }))],
  ...['#', 'safe', '$share/billing/#'].map((topic) => [
    `MQTT subscribe ${topic} ${qos}`,
    {},
    { cmd: 'subscribe', subscriptions: [{ topic, qos }] },
  ]),
]);

/** Runs `check` on a cluster with data. */
function withData(isProxy: boolean, check: (stage) => Promise<void>): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 3_600_000 });
  const rules = { refusing: -1, questions: 0 };
  const parts = new Map();
  const cluster = new SimulatedCluster(world, {
    secrets: () => [SIMULATED_CLUSTER_SECRET],
    settings: (id) => ({
      ...(isProxy ? simulatedKafkaProxySettings(id) : SIMULATED_KAFKA_LISTENER_SETTINGS),
      'listener.mqtt': '0.0.0.0:1883',
      'offsets.topic.num.partitions': '1',
      'transaction.state.log.num.partitions': '1',
    }),
    startOptions: (id) => ({
      authorizer: { allows: () => id !== rules.refusing || ++rules.questions < 0 },
    }),
    components: (id, _, ofBroker) => (parts.set(id, ofBroker), []),
  });
  return world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'sdk', cluster.addresses);
    const { topicId, token } = await createSecrets(relevo);
    await relevo.close();
    await world.sleep(5_000);

    const ports = await world.boot('client');
    const values = valuesFor(topicId, token, ports);
    const overGrpc = async (broker: number, { method, request }) => {
      const channel = ports.transport.dial(cluster.addresses[broker]);
      const seen = [];
      const note = (it) => void seen.push(it);
      const events = { onMessage: note, onEnd: note };
      const message = request(values.grpc);
      if (method.kind === 'unary') {
        await channel.call(method, message, { deadlineMs: 20_000 }).then(note, note);
      } else {
        if (method.kind === 'bidi') channel.open(method, events).send(message);
        else channel.subscribe(method, message, events);
        await world.sleep(1_000);
      }
      const text = textOf(seen);
      channel.close();
      return text;
    };
    const overKafka = async (broker: number, api) => {
      const link = await KafkaBrokerConnection.open({
        ports,
        address: `${cluster.hosts[broker]}:9092`,
        clientId: 'test',
        requestTimeoutMs: 20_000,
        choose: (_key, _min, max) => max,
        onWrong: (error) => world.fail(error),
      });
      const response = await link.call(api, api.message(values.kafka)).catch((error) => error);
      link.close();
      return textOf(response);
    };
    const overMqtt = async (broker: number, connect, ...packets) => {
      const version = { protocolVersion: 5 };
      const seen = [];
      const reader = parser(version).on('packet', (packet) => seen.push(packet));
      let socket;
      await ports.sockets.connect(`${cluster.hosts[broker]}:1883`, 5_000, (opened) => {
        socket = opened;
        return { onBytes: (bytes) => reader.parse(Buffer.from(bytes)), onEnd: () => {} };
      });
      const all = [{ cmd: 'connect', clientId: 'test', ...version, ...connect }, ...packets];
      socket.send(all.map((packet, messageId) => generate({ ...packet, messageId }, version)));
      await world.until('CONNACK', () => seen.length > 0, 20_000);
      await world.sleep(500);
      socket.destroy();
      await world.sleep(500);
      return textOf(seen);
    };
    const kept = { properties: { sessionExpiryInterval: 86_400 } };
    await overMqtt(
      0,
      { ...kept, clientId: 'secret-device' },
      { cmd: 'publish', ...MESSAGE, topic: 'safe', payload: 'secret', qos: 1 },
    );
    await overMqtt(
      0,
      { ...kept, clientId: 'pump' },
      { cmd: 'subscribe', subscriptions: [{ topic: 'secret/#', qos: 1 }] },
    );
    await world.sleep(10_000);
    const versions = await overKafka(
      0,
      KAFKA.find(({ name }) => name === 'ApiVersions'),
    );
    const served = [...versions.matchAll(/apiKey: (\d+)/g)].map(([, key]) =>
      KAFKA.find((api) => api.key === Number(key)),
    );
    const routes = [
      ...(isProxy ? [] : GRPC).map((rpc) => [rpc.name, (id) => overGrpc(id, rpc)]),
      ...served.map((api) => [api.name, (id) => overKafka(id, api)]),
      ...(isProxy ? [] : MQTT).map(([name, ...packets]) => [
        name,
        (id) => overMqtt(id, ...packets),
      ]),
    ];
    /** The position in the metadata log, and the start and end of every partition. */
    const state = () => {
      const { index, topicsById } = parts.get(0).image();
      // A connection needs no right, and is noted there.
      const topics = [...topicsById.values()].filter(
        ({ name }) => name !== '__relevo_mqtt_sessions',
      );
      const logs = topics.flatMap(({ id, name, partitions }) =>
        partitions.map(({ leader }, partition) => {
          const log = parts.get(leader).partitions.led({ topicId: id, partition });
          return `${name} ${log?.logStartOffset} ${log?.logEndOffset}`;
        }),
      );
      return [index, ...logs].join();
    };
    await check({ routes, rules, state, brokers: cluster.ids });
  });
}

test.each([false, true])(
  'a broker that refuses everything reveals and changes nothing (kafka.proxy: %s)',
  (isProxy) =>
    withData(isProxy, async ({ routes, rules, state, brokers }) => {
      expect(routes.length).toBeGreaterThanOrEqual(isProxy ? 50 : 118);
      const faults = [];
      for (const [name, send] of routes) {
        for (const broker of brokers) {
          Object.assign(rules, { refusing: broker, questions: 0 });
          const before = state();
          const answer = await send(broker);
          const fault = (what: string) =>
            faults.push(`${name} at ${broker} ${what}: ${answer.slice(0, 300)}`);
          if (answer.includes('secret')) fault('reveals data');
          if (state() !== before) fault('changes data');
          if (OPEN.has(name) || LISTINGS.test(name)) continue;
          if (rules.questions === 0) fault('asks for no operation of the table');
          else if (!REFUSAL.test(answer)) fault('does not say that it is refused');
        }
      }
      expect(faults.join('\n')).toBe('');
    }),
);

test('the same requests read and change data when they are allowed', () =>
  withData(false, async ({ routes, state, brokers }) => {
    const [revealing, changing] = [new Set(), new Set()];
    for (const [name, send] of routes.filter(
      ([route]) => !/Delete|Remove|Unregister|Alter/.test(route),
    )) {
      for (const broker of brokers) {
        const before = state();
        const answer = await send(broker);
        expect(answer).not.toMatch(REFUSAL);
        if (answer.includes('secret')) revealing.add(name);
        if (state() !== before) changing.add(name);
      }
    }
    const readers = [
      'Fetch',
      'Fetch.Stream',
      'Fetch.Consume',
      'GroupAdmin.Consume',
      'ListGroups',
      'Schedules.ListSchedules',
      'Schemas.ListSubjects',
      'Schemas.GetSchema',
      'MQTT subscribe # 1',
      'MqttAdmin.ListMqttClients',
      'MqttAdmin.DescribeMqttClient',
    ];
    expect([...revealing]).toEqual(expect.arrayContaining(readers));
    const writers = [
      'Produce',
      'Produce.Stream',
      'Produce.Send',
      'Produce.SendOnce',
      'OffsetCommit',
      'Admin.CreateTopic',
      'Schedules.DeclareSchedule',
      'Schemas.RegisterSchema',
      'MQTT publish 2',
      'MQTT will 1',
    ];
    expect([...changing]).toEqual(expect.arrayContaining(writers));
  }));

/** The guides for users of HTTP, plain gRPC, MQTT and Kafka's clients. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { kafkaClassPath } from '../bench/kafka.ts';
import { ROOT } from '../lib/paths.ts';
import { freePorts } from '../lib/ports.ts';
import { MOSQUITTO } from '../lib/servers/mosquitto.ts';
import { WAIT, followGuide } from './reader.ts';
import { createTopics, valuesOf } from './records.ts';

followGuide('docs/programming/http.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  expect(await reader.upTo('earliest')).toContain('"value":{"n":1}');
  reader.replace('TOKEN', JSON.parse(await reader.upTo('take')).token);
  const headers = { source: 'web' };
  await relevo.producer().send({ topic: 'orders', value: '{"total":101}', headers });
  for (const filter of ['"text"', '"cel"'])
    expect(await reader.upTo(filter)).toContain('{"total":101}');

  const fields = [
    { name: 'id', type: 'long' },
    { name: 'total', type: { type: 'bytes', logicalType: 'decimal', precision: 12, scale: 2 } },
  ];
  const text = JSON.stringify({ type: 'record', name: 'Order', fields });
  await relevo.admin.schemas.register({ subject: 'orders-value', type: 'AVRO', text });
  for (const command of ['?decode', 'search'])
    expect(await reader.upTo(command)).toContain('{"id":9007199254740993,"total":"19.90"}');
});

followGuide('docs/programming/grpc.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  reader.replace('node_modules/relevo/proto', join(ROOT, 'proto'));
  // These are paths of files, and no imports.
  reader.replace("'relevo/client/v1", "'relevo/client/v1");
  await reader.toTheEnd();
  expect(await valuesOf(relevo, 'orders')).toEqual(['paid']);
});

followGuide('docs/programming/mqtt.md', async (reader) => {
  if ('missing' in MOSQUITTO) throw new Error(`Mosquitto is missing: ${MOSQUITTO.missing}`);
  for (const name of ['mosquitto_pub', 'mosquitto_sub'])
    reader.install(name, `exec "${join(MOSQUITTO.command[0], '../../bin', name)}" "$@"`);
  const [port] = await freePorts(3);
  reader.replace(1883, port);
  reader.replace(1884, port + 1);
  reader.replace('--mqtt', `--mqtt-port ${port}`);
  // That is what the script runs in a clone.
  reader.replace('npm start -- ', 'relevo start ');

  const cluster = await reader.keepRunning('start');
  const subscriber = await reader.keepRunning('mosquitto_sub');
  const subscriptions = async (): Promise<string> => {
    const { clients } = JSON.parse(await reader.own('relevo mqtt clients --json'));
    return reader.own(`relevo mqtt describe ${clients[0].clientId}`);
  };
  await expect.poll(subscriptions, WAIT).toContain('doors/#');
  expect(await reader.upTo('consume')).toBe('{"open":true}\n');
  await expect.poll(() => subscriber.stdout, WAIT).toBe('doors/front {"open":true}\n');
  await subscriber.stop();
  await cluster.stop();

  await reader.keepRunning('start');
  await reader.keepRunning('openings.mjs');
  const sensor = await reader.keepRunning('sensor.mjs');
  // The two openings may fall into different minutes.
  const counts = () => sensor.stdout.match(/(?<=^openings\/doors\/front .*"value":)\d/gm) ?? [];
  await expect.poll(() => counts().join(), WAIT).toMatch(/^(?:2|1,1)$/);

  expect(await reader.upTo('clients')).toContain('pump-17');
  expect(await reader.upTo('describe')).toContain('commands/pump');
  await reader.toTheEnd();
});

followGuide('docs/reference/kafka-tools.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  await createTopics(relevo, 'mail.dead');
  const java = `java -XX:TieredStopAtLevel=1 -cp "${kafkaClassPath()}"`;
  reader.install('kafka-configs', `exec ${java} org.apache.kafka.tools.ConfigCommand "$@"`);
  expect(await reader.upTo('kafka-configs')).toContain('Completed updating config for group mail');
});

followGuide('docs/start/from-kafkajs.md', async (reader) => {
  const { relevo } = await reader.startCluster();
  await reader.toTheEnd();
  expect(await valuesOf(relevo, 'purchases')).toEqual(['{"id":1}']);
});

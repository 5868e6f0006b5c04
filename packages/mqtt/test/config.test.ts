import { parseMqttTopicRules } from '@relevo/node/config/mqtt-config';
import { resolveConfig } from '@relevo/node/config/node-config';
import { expect, test } from 'vitest';

const configWith = (file) =>
  resolveConfig({
    file: {
      'cluster.id': 'c',
      'node.id': 1,
      'log.dir': 'd',
      'controller.quorum.voters': '1@127.0.0.1:9093',
      ...file,
    },
  });

test('listener.any serves MQTT only if listener.mqtt has an address', () => {
  const listeners = (more) =>
    configWith({ 'listener.any': '127.0.0.1:9093', ...more })['listener.mqtt'];
  expect(listeners({})).toEqual([]);
  expect(listeners({ 'listener.mqtt': 'none' })).toEqual([]);
  expect(() => listeners({ 'listener.mqtt': false })).toThrow('must be host:port');
  expect(listeners({ 'listener.mqtt': '127.0.0.1:1883' })).toEqual([
    { listener: 'default', address: '127.0.0.1:9093' },
  ]);
});

test('beside logins, MQTT is open only if its listener says so', () => {
  const secured = (listener) =>
    configWith({
      'listener.security.protocol.map': 'default:PLAINTEXT',
      'listener.kafka': 'SASL_PLAINTEXT://127.0.0.1:9092',
      'cluster.secret.file': 's',
      'sasl.admin.password.file': 'p',
      'listener.mqtt': listener,
    });
  expect(() => secured('127.0.0.1:1883')).toThrow('would need no login');
  expect(() => secured('devices://127.0.0.1:1883')).toThrow('has no security protocol');
  expect(secured('PLAINTEXT://127.0.0.1:1883')['listener.mqtt']).toHaveLength(1);
});

test.for(['mqtts', 'wss', 'SSL'])('a listener called %s needs TLS', (name) => {
  expect(() => configWith({ 'listener.mqtt': `${name}://127.0.0.1:8883` })).toThrow(
    'ssl.certificate.location',
  );
});

test('rules keep their order, and a filter may have an equals sign', () => {
  expect(parseMqttTopicRules(configWith({ 'mqtt.topics': 'a/k=v/+=one, a/# = two' }))).toEqual([
    { filter: 'a/k=v/+', topic: 'one' },
    { filter: 'a/#', topic: 'two' },
  ]);
});

test.each([
  ['a/#', 'must be FILTER=TOPIC'],
  ['a/#/b=t', 'the filter is invalid'],
  ['$share/g/a=t', 'the filter is invalid'],
  ['a=one;b=two', 'commas'],
  ['a/#=t:', 'numbers from 1 to 256'],
  ['a/#=t:0', 'numbers from 1'],
  ['a/#=t:1-3', 'joined by +'],
  ['a/#=t:2,4', 'plant:2+4'],
  ['a/+=t:3', 'from 1 to 2'],
  ['a=b/c', 'the topic name is invalid'],
  ['a=__consumer_offsets', 'reserved'],
  ['a/#=t,a/b=u', 'put it before the rule for a/#'],
])('mqtt.topics %s: %s', (rules, message) => {
  expect(() => configWith({ 'mqtt.topics': rules })).toThrow(message);
});

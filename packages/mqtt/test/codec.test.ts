/** The codec against mqtt-packet, and the framing. */
import { decodeMqttPacket, decodeMqttConnect } from '#compiled/door/decode';
import { PacketEncoder } from '#compiled/door/encode';
import { PacketFramer } from '#compiled/door/framer';
import { MqttSocketWriteBatch } from '#compiled/door/write-batch';
import * as fc from 'fast-check';
import { generate, parser } from 'mqtt-packet';
import { expect, test } from 'vitest';

const V5 = { protocolVersion: 5 };
const text = fc.string({
  unit: fc.constantFrom(...Array.from('a/$ é€😀\ufeff\ufffd')),
  minLength: 1,
});
const bytes = fc
  .tuple(fc.constantFrom(0, 1, 120, 2049, 16_384), text)
  .map(([length, fill]) => Buffer.alloc(length, fill));
const packetId = fc.integer({ min: 1, max: 65_535 });
const qos = fc.constantFrom(0, 1, 2);
const messages = fc.record({
  name: text,
  payload: bytes,
  qos,
  retain: fc.boolean(),
  isUtf8: fc.boolean(),
  expirySeconds: fc.constantFrom(1, 2 ** 32 - 1),
  contentType: text,
  responseTopic: text,
  correlationData: bytes,
  userProperties: fc.tuple(fc.tuple(text, text)),
});

const theirs = (message) => ({
  topic: message.name,
  payload: message.payload,
  qos: message.qos,
  retain: message.retain,
  properties: {
    payloadFormatIndicator: message.isUtf8,
    messageExpiryInterval: message.expirySeconds,
    contentType: message.contentType,
    responseTopic: message.responseTopic,
    correlationData: message.correlationData,
    userProperties: Object.fromEntries(message.userProperties),
  },
});
const publish = (message, messageId) => ({ cmd: 'publish', messageId, ...theirs(message) });
const hex = (some: Uint8Array) => Buffer.from(some).toString('hex');
const comparable = (message) => ({
  ...message,
  payload: hex(message.payload),
  correlationData: hex(message.correlationData),
});
const PLAIN = { qos: 0, retain: false, isDuplicate: false, identifiers: [] };

function parsed(packet: Uint8Array) {
  let found;
  parser(V5)
    .on('packet', (one) => (found = one))
    .parse(Buffer.from(packet));
  return found;
}

test('a message and a will are read as mqtt-packet has written them', async () => {
  await fc.assert(
    fc.property(messages, packetId, (message, id) => {
      const packet = decodeMqttPacket(generate(publish(message, id), V5), '5');
      expect(comparable(packet.message)).toEqual(comparable(message));
      expect(packet.packetId).toBe(message.qos === 0 ? 0 : id);
      const will = theirs(message);
      will.properties.willDelayInterval = id;
      const connect = decodeMqttConnect(
        generate({ cmd: 'connect', ...V5, clientId: 'c', username: 'u', keepalive: id, will }),
        () => undefined,
      );
      expect(connect).toMatchObject({
        clientId: 'c',
        user: 'u',
        keepAliveSeconds: id,
        will: { delaySeconds: id },
      });
      expect(comparable(connect.will.message)).toEqual(comparable(message));
    }),
  );
});

test('each receiver of one message gets the bytes that mqtt-packet writes for it', async () => {
  const receivers = fc.array(
    fc.record({
      version: fc.constantFrom('3.1.1', '5'),
      qos,
      packetId,
      retain: fc.boolean(),
      isDuplicate: fc.boolean(),
      expirySeconds: fc.constantFrom(5, 70_000),
      identifiers: fc.constantFrom([], [], [1, 2 ** 28 - 1]),
    }),
  );
  await fc.assert(
    fc.property(messages, receivers, (message, all) => {
      const batch = new MqttSocketWriteBatch();
      const expected = all.map((one) => {
        batch.addPublish(
          new PacketEncoder(one.version).publish({ ...one, message }),
          one.qos && one.packetId,
        );
        const packet = publish({ ...message, ...one }, one.packetId);
        const { userProperties, ...others } = packet.properties;
        const properties = {
          ...others,
          ...(one.identifiers.length > 0 && { subscriptionIdentifier: one.identifiers }),
          userProperties,
        };
        return generate(
          { ...packet, dup: one.isDuplicate, properties },
          one.version === '5' ? V5 : {},
        );
      });
      expect(hex(Buffer.concat(batch.finish()))).toBe(hex(Buffer.concat(expected)));
    }),
  );
});

test('user properties keep their order, and empty values', () => {
  const userProperties = [
    ['b', ''],
    ['1', 'x'],
    ['b', 'y'],
  ];
  const { head } = new PacketEncoder('5').publish({
    ...PLAIN,
    message: { name: 'a', payload: Buffer.of(), userProperties },
  });
  expect(decodeMqttPacket(head, '5').message.userProperties).toEqual(userProperties);
});

test('headers that MQTT cannot carry do not make a packet invalid', () => {
  const message = {
    name: 'a',
    payload: Buffer.of(),
    responseTopic: '#',
    userProperties: [
      ['long', 'x'.repeat(65_536)],
      ['binary', '\0\n'],
    ],
  };
  expect(parsed(new PacketEncoder('5').publish({ ...PLAIN, message }).head).properties).toEqual({
    userProperties: { binary: '\ufffd\ufffd' },
  });
});

test('the options of a subscription', () => {
  const subscriptions = [
    { topic: 'a/+', qos: 2, nl: true, rh: 1 },
    { topic: '$share/g/#', qos: 1, rap: true, rh: 2 },
  ];
  const packet = generate(
    { cmd: 'subscribe', messageId: 1, subscriptions, properties: { subscriptionIdentifier: 300 } },
    V5,
  );
  expect(decodeMqttPacket(packet, '5').requests).toEqual([
    {
      filter: 'a/+',
      qos: 2,
      noLocal: true,
      retainAsPublished: false,
      retainHandling: 1,
      identifier: 300,
    },
    {
      filter: '$share/g/#',
      qos: 1,
      noLocal: false,
      retainAsPublished: true,
      retainHandling: 2,
      identifier: 300,
    },
  ]);
});

test('a client gets no packet above its maximum, and reason strings only if it wants them', () => {
  const refusal = (properties) =>
    parsed(
      new PacketEncoder('5', properties).acknowledge('puback', 258, 'notAuthorized', 'why not'),
    );
  expect(refusal({})).toMatchObject({
    messageId: 258,
    reasonCode: 0x87,
    properties: { reasonString: 'why not' },
  });
  expect(refusal({ maximumPacketSize: 10 }).properties).toBeUndefined();
  expect(refusal({ wantsProblems: false }).properties).toBeUndefined();
  const delivery = { ...PLAIN, message: { name: 'a', payload: Buffer.alloc(3000) } };
  expect(new PacketEncoder('5', { maximumPacketSize: 3007 }).publish(delivery)).toBeDefined();
  expect(new PacketEncoder('5', { maximumPacketSize: 3006 }).publish(delivery)).toBeUndefined();
});

test('packets are found wherever the stream is cut, and later bytes do not change them', async () => {
  await fc.assert(
    fc.property(fc.array(messages), fc.constantFrom(3, 127, 5000, 65_536), (all, step) => {
      const packets = all.map((message) => generate(publish(message, 1), V5));
      const stream = Buffer.concat(packets);
      const framer = new PacketFramer();
      const found = [];
      for (let at = 0; at < stream.length; at += step) {
        framer.push(stream.subarray(at, at + step));
        for (let packet; (packet = framer.next(Infinity));) found.push(packet);
      }
      expect(found.map(hex)).toEqual(packets.map(hex));
    }),
  );
});

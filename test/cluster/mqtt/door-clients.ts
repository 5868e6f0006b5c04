/** Clients for the tests of the door. All are closed when their test ends. */
import { connect } from 'node:net';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import { generate, parser, type Packet } from 'mqtt-packet';
import { expect, onTestFinished } from 'vitest';
import { until } from '../../lib/wait.ts';

export const bytesOf = (packet: object, protocolVersion = 5): Buffer =>
  generate(packet as Packet, { protocolVersion });
export const hello = (fields: object = {}): Buffer =>
  bytesOf({ cmd: 'connect', protocolVersion: 5, clientId: '', ...fields });
export const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');

/** Sends any bytes. `closed` resolves with all packets that have come. */
export function raw(address: string, bytes: readonly Buffer[], protocolVersion = 5) {
  const packets: Packet[] = [];
  const reader = parser({ protocolVersion }).on('packet', (packet) => packets.push(packet));
  const socket = connect({
    host: '127.0.0.1',
    port: Number(address.split(':').at(-1)),
    noDelay: true,
  });
  socket
    .on('data', (some) => reader.parse(some))
    .on('error', () => undefined)
    .write(Buffer.concat(bytes));
  onTestFinished(() => void socket.destroy());
  const closed = new Promise<Packet[]>((resolve) => socket.once('close', () => resolve(packets)));
  const got = (cmd: string, count = 1) =>
    until(cmd, () => packets.filter((one) => one.cmd === cmd)[count - 1], {
      deadlineMs: 30_000,
      state: () => packets.slice(-2).map((one) => ({ ...one, payload: undefined })),
    });
  return { socket, packets, closed, got };
}

export async function device(url: string, options: IClientOptions = {}): Promise<MqttClient> {
  const client = await connectAsync(
    url,
    { protocolVersion: 5, reconnectPeriod: 0, ...options },
    false,
  );
  onTestFinished(() => void client.end(true));
  return client.on('error', () => undefined);
}

/** The payloads, which grow as they arrive. */
export async function watch(client: MqttClient, filter: string): Promise<string[]> {
  const payloads: string[] = [];
  await client
    .on('message', (_, payload) => payloads.push(String(payload)))
    .subscribeAsync(filter, { qos: 2 });
  return payloads;
}

/** It gets its own messages back, a large one too. */
export async function expectServed(client: MqttClient): Promise<void> {
  const name = `echo/${client.options.clientId}`;
  const got = await watch(client, name);
  await client.publishAsync(name, 'x'.repeat(300_000), { qos: 1 });
  await client.publishAsync(name, 'small', { qos: 2 });
  await until('both messages', () => got.length >= 2, { deadlineMs: 30_000 });
  expect(got.map(({ length }) => length)).toEqual([300_000, 5]);
}

/**
 * A small application that sends 20 numbered records a second, whether or not earlier ones are answered, and reads them
 * in a group. It uses librdkafka beside loads of Kafka's protocol, and the SDK beside the others.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { CONFLUENT_KAFKA, CONFLUENT_KAFKA_PACKAGE } from '../../interop/clients.ts';
import { fromPypi, required } from '../../interop/install.ts';
import { nowMs } from '../../lib/cluster.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { pause, until } from '../../lib/wait.ts';
import type { Protocol } from './rows.ts';
import { createTopics, type Site } from './site.ts';

const EVERY_MS = 50;
const PARTITIONS = 3;
const DRAIN_MS = 30_000;
/** Cold code would make the baseline slow, and so the bar easy. */
const WARM_UP_RECORDS = 300;

export interface Sent {
  readonly sentMs: number;
  ackedMs?: number;
  readMs?: number;
  /** Where the record was read. */
  readonly offsets: Set<number>;
}

interface Events {
  acked(number: number): void;
  read(number: number, offset: number): void;
}

interface Client {
  send(number: number): void;
  close(): Promise<void>;
}

export async function startCanary(site: Site, protocol: Protocol, create = createTopics) {
  const topic = `canary-${randomUUID()}`;
  await create(site, { name: topic, count: 1, partitions: PARTITIONS });
  const records: Sent[] = [];
  const client = await (protocol === 'kafka' ? onLibrdkafka : onSdk)(site, topic, {
    acked: (number) => (records[number].ackedMs = nowMs()),
    read(number, offset) {
      records[number].readMs ??= nowMs();
      records[number].offsets.add(offset);
    },
  });
  const send = (): void => client.send(records.push({ sentMs: nowMs(), offsets: new Set() }) - 1);
  const isDrained = (): boolean =>
    records.every(({ ackedMs, readMs }) => ackedMs !== undefined && readMs !== undefined);
  for (const count of [PARTITIONS, WARM_UP_RECORDS]) {
    for (; records.length < count; await pause(3)) send();
    await until("the canary's first records", isDrained).catch(async (error: unknown) => {
      await client.close();
      throw error;
    });
  }
  const timer = setInterval(send, EVERY_MS);
  return {
    /** Waits a while for the last records, and returns all. */
    async end(): Promise<Sent[]> {
      clearInterval(timer);
      for (const endMs = nowMs() + DRAIN_MS; !isDrained() && nowMs() < endMs;)
        await pause(EVERY_MS);
      await client.close();
      return records;
    },
  };
}

/** The command for a Python program of this folder. */
export const withLibrdkafka = (file: string): readonly string[] =>
  required(
    CONFLUENT_KAFKA.name,
    fromPypi(join(import.meta.dirname, file), CONFLUENT_KAFKA_PACKAGE),
  );

async function onLibrdkafka(site: Site, topic: string, events: Events): Promise<Client> {
  const [python, ...program] = withLibrdkafka('canary.py');
  const child = new LineProcess(python, [...program, site.addresses('kafka').join(), topic], {
    sharesSession: true,
    onLine(line) {
      const [event, number, offset] = JSON.parse(line) as [keyof Events, number, number];
      events[event](number, offset);
    },
  });
  return {
    send: (number) => child.tell(`${number} ${number % PARTITIONS}`),
    close: () => (child.signal('SIGKILL'), child.ended()),
  };
}

async function onSdk(site: Site, topic: string, events: Events): Promise<Client> {
  const relevo = await Relevo.connect({
    bootstrap: site.addresses('grpc'),
    clientId: 'canary',
    logLevel: 'silent',
  });
  const errors = new Set<string>();
  const failed = (error: unknown): void => void errors.add(String(error));
  const producer = relevo.producer();
  relevo
    .consumer({ group: topic, topics: [topic], from: 'earliest' })
    .run({
      handler: ({ value, offset }) =>
        events.read(Number(Buffer.from(value ?? []).toString()), offset),
    })
    .catch(failed);
  return {
    send: (number) =>
      void producer
        .send({ topic, partition: number % PARTITIONS, value: String(number) })
        .then(() => events.acked(number), failed),
    async close() {
      await relevo.close().catch(failed);
      for (const error of errors) console.error(`  the canary: ${error}`);
    },
  };
}

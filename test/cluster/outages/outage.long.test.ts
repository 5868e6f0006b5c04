/**
 * All brokers are gone for 30 s, under a producer, a consumer and a projection. Nothing may be lost or stuck, and
 * the clients must report the outage once.
 */
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo, serializers } from '@relevo/client';
import type { Receipt } from '@relevo/client';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { pause, until } from '../../lib/wait.ts';

const OUTAGE_MS = 30_000;
const PARTITIONS = 3;
const TOPIC = 'payments';

interface Payment {
  readonly account: string;
  readonly amount: number;
  readonly sequence: number;
}

let cluster: TestCluster;
let directory: string;
const clients: Relevo[] = [];
let stop: AbortController;
/** What the clients logged and which events they emitted, in order. */
const said: string[] = [];

beforeEach(async () => {
  stop = new AbortController();
  cluster = await TestCluster.start();
  directory = mkdtempSync(join(tmpdir(), 'relevo-projection-'));
});

afterEach(async () => {
  stop.abort();
  await Promise.all(clients.splice(0).map((client) => client.close()));
  await cluster.destroy();
  rmSync(directory, { recursive: true, force: true });
});

async function connect(clientId: string): Promise<Relevo> {
  const line =
    (level: string) =>
    (event: string, fields = {}): void => {
      said.push(JSON.stringify({ level, event, ...fields }));
    };
  const logger = {
    debug: () => undefined,
    info: line('info'),
    warn: line('warn'),
    error: line('error'),
  };
  const client = await Relevo.connect({ brokers: cluster.bootstrap, clientId, logger });
  for (const event of ['connected', 'disconnected'] as const) {
    client.on(event, (status) => said.push(`${clientId}: ${event} ${JSON.stringify(status)}`));
  }
  clients.push(client);
  return client;
}

/** Balances per account, stored together with the next offset of each partition. */
class Projection {
  readonly #file: string;
  readonly balances = new Map<string, number>();
  readonly next = new Map<number, { readonly offset: number; readonly leaderEpoch: number }>();
  records = 0;

  constructor(file: string) {
    this.#file = file;
    try {
      const stored = JSON.parse(readFileSync(file, 'utf8')) as {
        balances: [string, number][];
        next: [number, { offset: number; leaderEpoch: number }][];
      };
      for (const [account, balance] of stored.balances) this.balances.set(account, balance);
      for (const [partition, position] of stored.next) this.next.set(partition, position);
    } catch {
      // There is no state yet.
    }
  }

  async run(client: Relevo, signal: AbortSignal): Promise<void> {
    const consumer = client.consumer({
      partitions: Array.from({ length: PARTITIONS }, (_, partition) => ({
        topic: TOPIC,
        partition,
        from: this.next.get(partition) ?? 'earliest',
      })),
      serializers: { value: serializers.json<Payment>() },
      signal,
    });
    for await (const batch of consumer.batches()) {
      for (const { partition, offset, leaderEpoch, value } of batch) {
        if (value === null) throw new Error('there are no tombstones here');
        this.balances.set(value.account, (this.balances.get(value.account) ?? 0) + value.amount);
        this.next.set(partition, { offset: offset + 1, leaderEpoch });
        this.records++;
      }
      const state = { balances: [...this.balances], next: [...this.next] };
      writeFileSync(`${this.#file}.new`, JSON.stringify(state));
      renameSync(`${this.#file}.new`, this.#file);
    }
  }
}

const aborted = async (run: Promise<void>): Promise<void> => {
  await run.catch((error: unknown) => {
    expect(error).toMatchObject({ code: 'ABORTED' });
  });
};

const REFUSED = Array(3).fill('cannot connect to BROKER: connect ECONNREFUSED BROKER').join('; ');
/** This is all that the clients may log and report. */
const EXPECTED_LINES = [
  ...['producer', 'consumer', 'projection'].flatMap((client) => [
    `{"level":"warn","event":"no broker can be reached, still trying","client":"${client}","forMs":TIME,"why":"${REFUSED}"}`,
    `${client}: disconnected {"state":"disconnected","sinceMs":TIME,"reason":"${REFUSED}"}`,
    `{"level":"info","event":"connected to the cluster again","client":"${client}","broker":"BROKER","forMs":TIME}`,
    `${client}: connected {"state":"connected"}`,
  ]),
  ...[0, 1, 2].map(
    (partition) =>
      `consumer: onStalled payments-${partition} LEADER_NOT_AVAILABLE: the leader cannot be reached`,
  ),
];

/** Clients speak at the same time, and each has its own times, addresses and order of brokers. */
const comparable = (lines: readonly string[]): string[] =>
  lines
    .map((line) =>
      line.replace(/(127\.0\.0\.1|localhost):\d+/g, 'BROKER').replace(/Ms":\d+/g, 'Ms":TIME'),
    )
    .toSorted();

/** A consumer warns again of a partition that is unreadable after 35 s, as it is when the brokers start slowly. */
function withoutReminders(lines: readonly string[]): string[] {
  const reminders = lines.filter(
    (line) => line.includes('partition cannot be read') && JSON.parse(line).forMs >= 35_000,
  );
  const ends = reminders.map((line) => {
    const { client, partition } = JSON.parse(line);
    return JSON.stringify({
      level: 'info',
      event: 'partition can be read again',
      client,
      partition,
    });
  });
  return lines.filter((line) => !reminders.includes(line) && !ends.includes(line));
}

test('an outage of all brokers for 30 s', async () => {
  const [producing, consuming, projecting] = await Promise.all(
    ['producer', 'consumer', 'projection'].map(connect),
  );
  if (producing === undefined || consuming === undefined || projecting === undefined) return;
  await producing.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS });

  const sent: Promise<Receipt>[] = [];
  const expected = new Map<string, number>();
  const producer = producing.producer({ serializers: { value: serializers.json<Payment>() } });
  const stopSending = new AbortController();
  stop.signal.addEventListener('abort', () => stopSending.abort());
  const sending = (async () => {
    for (let sequence = 0; !stopSending.signal.aborted; sequence++) {
      const account = `account-${sequence % 10}`;
      const value = { account, amount: sequence % 7, sequence };
      expected.set(account, (expected.get(account) ?? 0) + value.amount);
      const send = producer.send({ topic: TOPIC, key: account, value });
      // Awaited below. A test that fails earlier leaves them alone.
      send.catch(() => undefined);
      sent.push(send);
      await pause(5);
    }
  })();

  const sequences = new Map<string, number[]>();
  let consumed = 0;
  const consumer = consuming.consumer({
    topics: [TOPIC],
    from: 'earliest',
    serializers: { value: serializers.json<Payment>() },
    signal: stop.signal,
    onStalled: ({ topic, partition, code, message, forMs }) => {
      // Whether there is a second call after 35 s depends on how fast the brokers start.
      if (forMs > OUTAGE_MS) return;
      said.push(`consumer: onStalled ${topic}-${partition} ${code}: ${message}`);
    },
  });
  const reading = (async () => {
    for await (const { value } of consumer) {
      if (value === null) throw new Error('there are no tombstones here');
      sequences.set(value.account, [...(sequences.get(value.account) ?? []), value.sequence]);
      consumed++;
    }
  })();
  const file = join(directory, 'balances.json');
  const projection = new Projection(file);
  const folding = projection.run(projecting, stop.signal);
  for (const run of [reading, folding]) run.catch(() => undefined);
  await until('records to be read', () => consumed > 200 && projection.records > 200);
  expect(consumer.lag({ topic: TOPIC, partition: 0 })).toBeTypeOf('number');
  expect(said).toEqual([]);

  await Promise.all(cluster.brokers.map((broker) => broker.kill()));
  const downMs = Date.now();
  await pause(OUTAGE_MS / 2);
  for (const client of clients) {
    expect(client.status).toMatchObject({ state: 'disconnected' });
    if (client.status.state === 'disconnected') {
      expect(Math.abs(client.status.sinceMs - downMs)).toBeLessThan(3_000);
    }
  }
  expect(consumer.lag({ topic: TOPIC, partition: 0 })).toBeUndefined();
  // Another client fails at once, and says why.
  await expect(Relevo.connect({ brokers: cluster.bootstrap })).rejects.toMatchObject({
    code: 'NO_BROKER',
    message: expect.stringContaining('the connection was refused') as string,
  });
  await pause(OUTAGE_MS / 2);
  for (const broker of cluster.brokers) broker.start();
  await cluster.ready();

  const before = { consumed, folded: projection.records };
  const isMoving = (): boolean =>
    consumed > before.consumed + 100 && projection.records > before.folded + 100;
  await until('everybody to continue', isMoving);
  stopSending.abort();
  await sending;
  await Promise.all(sent);
  const all = (): boolean => consumed >= sent.length && projection.records >= sent.length;
  const state = (): unknown => ({ sent: sent.length, consumed, folded: projection.records });
  await until('everything to be read', all, { state });
  stop.abort();
  await aborted(reading);
  await aborted(folding);

  // Nothing is lost, duplicated or reordered, and the projection can continue from its file.
  expect(state()).toEqual({ sent: sent.length, consumed: sent.length, folded: sent.length });
  for (const [account, found] of sequences) {
    const first = Number(account.replace('account-', ''));
    expect(found).toEqual(found.map((_, index) => first + index * 10));
  }
  expect(Object.fromEntries(projection.balances)).toEqual(Object.fromEntries(expected));
  expect(Object.fromEntries(new Projection(file).balances)).toEqual(Object.fromEntries(expected));
  // Records can flow up to a few seconds before the first metadata arrives.
  await until('every client to be connected', () =>
    clients.every(({ status }) => status.state === 'connected'),
  );
  expect(comparable(withoutReminders(said))).toEqual(comparable(EXPECTED_LINES));
}, 180_000);

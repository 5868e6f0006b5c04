/**
 * `npm run bench -- schemas [--only checks,failover] [--base COMMIT] [--rounds N] [--quick] [--strict] [--json FILE]`
 *
 *     checks     The SDK sends orders of 1 KiB with 31 fields to three brokers, into a topic that refuses invalid ones and
 *                into one that does not check. They are encoded beforehand. With --base, also to brokers of that commit.
 *     failover   The time from the kill of the active controller to a write to each partition, with 20,000 versions of
 *                1 KiB and with none. A round is the median of five kills.
 *
 * A missed bar is only a failure with --strict. --quick only shows that the benchmark works.
 */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { parseSchema } from '@relevo/schema/formats';
import { withSchemaIdPrefix } from '@relevo/schema/framing';
import { SCHEMA_TYPES } from '@relevo/schema/schema';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { chosen } from '../lib/command.ts';
import { median } from '../lib/figures.ts';
import { pause, until } from '../lib/wait.ts';
import { atLeast, atMost, compared, shown, type Row } from './comparison.ts';
import { buildCommit } from './other-commit.ts';
import { withCpu } from './peers/cost.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    base: { type: 'string' },
    rounds: { type: 'string', default: '5' },
    quick: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});
const sized = (amount: number) => Math.ceil(amount * (values.quick ? 0.005 : 1));
const upTo = (length: number) => Array.from({ length }, (_, at) => at);

const RATE = 'recordsPerS';
const PARTITIONS = 6;
const ITEM = { sku: 'string', title: 'string', count: 'int', price: 'double' };
const ORDER = {
  id: 'string',
  customer: 'string',
  city: 'string',
  at: 'long',
  paid: 'boolean',
  note: 'string',
};
const IN_PROTOBUF = { int: 'int32', long: 'int64', boolean: 'bool' };
const IN_JSON = { int: 'integer', long: 'integer', double: 'number' };

const avro = (name: string, fields: object) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })),
});
const protobuf = (name: string, fields: object) =>
  `message ${name} { ${Object.entries(fields)
    .map(([field, type], at) => `${IN_PROTOBUF[type] ?? type} ${field} = ${at + 1};`)
    .join(' ')} }`;
const json = (fields: object, more = {}) => ({
  type: 'object',
  additionalProperties: false,
  required: Object.keys(fields),
  properties: {
    ...Object.fromEntries(
      Object.entries(fields).map(([field, type]) => [field, { type: IN_JSON[type] ?? type }]),
    ),
    ...more,
  },
});
const TEXTS = {
  AVRO: JSON.stringify(
    avro('Order', { ...ORDER, items: { type: 'array', items: avro('Item', ITEM) } }),
  ),
  PROTOBUF: `syntax = "proto3"; ${protobuf('Order', { ...ORDER, items: 'repeated Item' })} ${protobuf('Item', ITEM)}`,
  JSON: JSON.stringify(
    json(ORDER, {
      id: { type: 'string', pattern: '^[0-9a-f-]{36}$' },
      items: { type: 'array', items: json(ITEM) },
    }),
  ),
};

function ordersOf(type: keyof typeof TEXTS, id: number): Uint8Array[] {
  const schema = parseSchema(type, { text: TEXTS[type], imports: [] });
  return upTo(500).map((at) => {
    const items = upTo(6).map((item) => ({
      sku: `sku-${at}-${item}`,
      title: randomUUID(),
      count: item + 1,
      price: at + 0.25,
    }));
    const order = {
      id: randomUUID(),
      customer: `customer-${at}`,
      city: 'Málaga',
      at: Date.now(),
      paid: true,
      items,
    };
    const encode = (note: string) =>
      withSchemaIdPrefix(id, schema.fromJson(JSON.stringify({ ...order, note })));
    return encode(''.padEnd(1024 - encode('').length, 'leave it at the door '));
  });
}

const ends: (() => unknown)[] = [];

async function start(options = {}) {
  const cluster = await TestCluster.start({ ownSessions: true, ...options });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'error' });
  ends.push(
    () => relevo.close(),
    () => cluster.destroy(),
  );
  return { cluster, relevo, admin: relevo.admin };
}

type System = Awaited<ReturnType<typeof start>>;

async function write(
  { cluster, relevo, admin }: System,
  topic: string,
  orders: Uint8Array[],
  config = {},
) {
  await admin.createTopic({ topic, config, partitions: PARTITIONS, replicationFactor: 3 });
  const producer = relevo.producer({ compression: 'none' });
  const records = orders.map((value) => ({ topic, value }));
  await producer.send(records);
  const [lanes, sends] = [sized(16), sized(30)];
  const figures = await withCpu(
    cluster.brokers.flatMap(({ pid }) => pid ?? []),
    async () => {
      const startMs = performance.now();
      await Promise.all(
        upTo(lanes).map(async () => {
          for (let left = sends; left > 0; left--) await producer.send(records);
        }),
      );
      return { [RATE]: (1000 * lanes * sends * records.length) / (performance.now() - startMs) };
    },
  );
  const isRefused = await producer.send({ topic, value: orders[0].subarray(0, 500) }).then(
    () => false,
    () => true,
  );
  if (isRefused !== 'value.schema.validation' in config)
    throw new Error('the check is not as it was set');
  await producer.close();
  await admin.deleteTopic(topic, { purge: true });
  return figures;
}

async function checks(): Promise<Row[]> {
  const system = await start({ settings: LONG_TIMEOUTS });
  const rows: Row[] = [];
  for (const type of SCHEMA_TYPES) {
    const { id } = await system.admin.schemas.register({
      subject: `${type}-value`,
      type,
      text: TEXTS[type],
    });
    const orders = ordersOf(type, id);
    rows.push({
      name: type,
      runs: {
        Relevo: () => write(system, type, orders, { 'value.schema.validation': 'refuse' }),
        unchecked: () => write(system, type, orders),
      },
      bars: [atLeast(0.6, RATE, 'unchecked'), shown('cpuS', 'unchecked')],
    });
  }
  if (values.base === undefined) return rows;
  const base = await start({
    settings: LONG_TIMEOUTS,
    cli: join(await buildCommit(values.base), 'packages/cli/bin/launch.cjs'),
  });
  const orders = ordersOf('AVRO', 1);
  for (const _ of upTo(3)) await write(base, 'plain', orders);
  const runs = {
    Relevo: () => write(system, 'plain', orders),
    base: () => write(base, 'plain', orders),
  };
  return [
    ...rows,
    { name: 'unchecked', runs, bars: [atLeast(0.95, RATE, 'base'), shown('cpuS', 'base')] },
  ];
}

async function killControllers({ cluster, relevo, admin }: System, share: number) {
  const producer = relevo.producer();
  const toAll = () =>
    producer.send(upTo(PARTITIONS).map((partition) => ({ topic: 't', partition, value: 'x' })));
  const [failovers, starts] = [[], []];
  for (const _ of upTo(sized(5 * share))) {
    await until('the preferred leaders', async () => {
      await admin.electLeaders();
      const { partitions } = await admin.describeTopic('t');
      return partitions.every(
        ({ leader, replicas, isr }) => leader === replicas[0] && isr.length === 3,
      );
    });
    await pause(sized(1500));
    await toAll();
    const controller = cluster.broker((await admin.describeCluster()).controllerId);
    const killedMs = performance.now();
    await controller.kill();
    await toAll();
    const backMs = performance.now();
    controller.start();
    await cluster.ready();
    failovers.push(backMs - killedMs);
    starts.push(performance.now() - backMs);
  }
  await producer.close();
  return { failoverMs: median(failovers), startMs: median(starts) };
}

async function failover(): Promise<Row[]> {
  const full = await start();
  const empty = values.quick ? undefined : await start();
  await Promise.all(
    upTo(100).map(async (lane) => {
      for (const at of upTo(sized(200))) {
        const text = JSON.stringify({
          ...JSON.parse(TEXTS.AVRO),
          doc: `${lane} ${at}`.padEnd(550, '.'),
        });
        await full.admin.schemas.register({ subject: `s${lane}-${at % 20}`, type: 'AVRO', text });
      }
    }),
  );
  for (const { admin } of empty ? [full, empty] : [full])
    await admin.createTopic({ topic: 't', partitions: PARTITIONS });
  const runs = {
    Relevo: (share) => killControllers(full, share),
    ...(empty && { empty: (share) => killControllers(empty, share) }),
  };
  return [
    {
      name: 'failover',
      runs,
      isReadOnly: true,
      bars: [atMost(1.2, 'failoverMs', 'empty'), shown('startMs', 'empty')],
    },
  ];
}

const PARTS = { checks, failover };

export const run = (): Promise<boolean> =>
  compared(values, async (comparison) => {
    for (const [, prepare] of chosen('part', values.only, PARTS)) {
      try {
        await comparison.measure(
          await prepare(),
          values.quick ? { rounds: 1, warmUps: 0 } : { rounds: Number(values.rounds), warmUps: 1 },
        );
      } finally {
        for (const end of ends.splice(0)) await end();
      }
    }
    return true;
  });

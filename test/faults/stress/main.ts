/**
 * `npm run suite -- stress [--only idle,idle-kafka,followers,fuzz,fuzz-open,fuzz-kafka] [--streams N]
 * [--followers N] [--connections N] [--messages N] [--brokers N] [--seed S] [--quick] [--json FILE]`
 *
 * Runs broker processes (default: three) and a client that holds thousands of idle streams and
 * connections, follows one topic hundreds of times, or sends invalid messages. No broker may be
 * fenced, brokers must stay ready, and memory must go down again.
 *
 * `npm run suite -- stress --slow-readers [--only PROTOCOLS] [--shapes ordinary,tiny,compressed,large]
 * [--routes leader,relayed] [--readers N] [--quick] [--cli FILE]` runs `slow-readers.ts` instead.
 */
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { createIoPorts } from '@relevo/runtime/ports';
import { printFigures, type Figures, type Bars } from '../../lib/figures.ts';
import { chosen, writeJson } from '../../lib/command.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { fuzz } from './fuzz.ts';
import { followers, idleClients } from './idle.ts';
import { idleKafkaClients } from './idle-kafka.ts';
import { FUZZ_KAFKA_BARS, fuzzKafka } from './kafka-fuzz.ts';
import { MEMORY_SLACK_BYTES } from './probe.ts';
import { slowReaders } from './slow-readers.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    streams: { type: 'string', default: '3000' },
    connections: { type: 'string', default: '2000' },
    followers: { type: 'string', default: '500' },
    messages: { type: 'string', default: '100000' },
    brokers: { type: 'string', default: '3' },
    seed: { type: 'string', default: '1' },
    quick: { type: 'boolean', default: false },
    'slow-readers': { type: 'boolean', default: false },
    readers: { type: 'string', default: '200' },
    shapes: { type: 'string' },
    routes: { type: 'string' },
    cli: { type: 'string' },
    json: { type: 'string' },
  },
});

const BARS: Bars = {
  idleReadyzMsMax: 100,
  idleUnready: 0,
  idleFenced: 0,
  idleMemoryOverMiB: MEMORY_SLACK_BYTES / 2 ** 20,
  idleFailed: 0,
  idleLost: 0,
  idleDuplicated: 0,
  idleKafkaMemoryMiB: 100,
  idleKafkaCpuPercent: 3,
  idleKafkaLost: 0,
  followersEnded: 0,
  followersUnready: 0,
  followersFenced: 0,
  followersMemoryOverMiB: MEMORY_SLACK_BYTES / 2 ** 20,
  followersFailed: 0,
  followersLost: 0,
  followersDuplicated: 0,
  fuzzBrokersLost: 0,
  fuzzReadyzMsMax: 100,
  fuzzUnready: 0,
  fuzzFenced: 0,
  fuzzMemoryOverMiB: MEMORY_SLACK_BYTES / 2 ** 20,
  fuzzOpenBrokersLost: 0,
  fuzzOpenMemoryOverMiB: MEMORY_SLACK_BYTES / 2 ** 20,
  ...FUZZ_KAFKA_BARS,
};
/** With --quick, the machine may be busy with other work, so a missed time is no failure. */
const isJudged = (figure: string): boolean => !(values.quick && figure.includes('Ms'));

const quickly = (full: string, quick: number): number => (values.quick ? quick : Number(full));
const ports = createIoPorts({ logger: { level: 'silent' } });
const { transport } = ports;

if (values['slow-readers']) {
  const { only: protocols, shapes, routes, cli } = values;
  const size = { readers: Number(values.readers), heldMs: quickly('15000', 5_000) };
  const failed = await slowReaders({ ...size, protocols, shapes, routes, cli, transport });
  process.exit(failed === 0 ? 0 : 1);
}

const SCENARIOS: Readonly<
  Record<string, (cluster: TestCluster, relevo: Relevo) => Promise<Figures>>
> = {
  idle: (cluster, relevo) =>
    idleClients(cluster, relevo, transport, {
      streams: quickly(values.streams, 1_000),
      connections: quickly(values.connections, 500),
      streamConnections: 6,
      heldMs: quickly('20000', 5_000),
    }),
  'idle-kafka': (cluster) =>
    idleKafkaClients(cluster, {
      connections: quickly(values.connections, 500),
      heldMs: quickly('10000', 3_000),
    }),
  followers: (cluster, relevo) =>
    followers(cluster, relevo, transport, {
      followers: quickly(values.followers, 200),
      connections: 6,
      heldMs: quickly('20000', 5_000),
    }),
  fuzz: (cluster, relevo) =>
    fuzz(cluster, relevo, transport, {
      messages: quickly(values.messages, 5_000),
      seed: values.seed,
      prefix: 'fuzz',
      restart: false,
    }),
  'fuzz-open': (cluster, relevo) =>
    fuzz(cluster, relevo, transport, {
      messages: quickly(values.messages, 5_000),
      seed: values.seed,
      prefix: 'fuzzOpen',
      restart: true,
    }),
  'fuzz-kafka': (cluster, relevo) =>
    fuzzKafka(cluster, relevo, {
      requests: quickly(values.messages, 20_000),
      seed: values.seed,
      ports,
    }),
};

/**
 * Without a secret no proofs are required, so the fuzzer's messages reach the internal services. It
 * can then act for any broker and have it fenced. But no broker may stop or fail to restart.
 */
const WITHOUT_SECRET: ReadonlySet<string> = new Set(['fuzz-open']);

const brokers = Number(values.brokers);
const all: Record<string, number> = {};
let missed = 0;
for (const [name, scenario] of chosen('scenario', values.only, SCENARIOS)) {
  console.log(`\n${name} …`);
  const cluster = await TestCluster.start({
    brokers,
    settings: { 'default.replication.factor': Math.min(3, brokers) },
    secret: !WITHOUT_SECRET.has(name),
  });
  let failed = false;
  try {
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    const figures = await scenario(cluster, relevo);
    await relevo.close();
    missed += printFigures(name, figures, BARS).filter(isJudged).length;
    Object.assign(all, figures);
  } catch (error) {
    failed = true;
    missed++;
    console.error(`${name} failed:`, error);
    console.error(`the brokers' data and logs were kept in ${cluster.directory}`);
  } finally {
    await cluster.destroy({ keep: failed });
  }
}

writeJson(values.json, all);
console.log(missed === 0 ? '\nall bars were met' : `\n${missed} bar(s) were missed`);
process.exit(missed === 0 ? 0 : 1);

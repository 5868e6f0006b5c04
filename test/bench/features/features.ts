/**
 * `npm run bench -- features [--before DIR] [--only PATTERN] [--interfaces sdk,grpc,kafka,http,mqtt,cli] [--rounds N]
 * [--profiles DIR] [--json FILE] [--quick]`
 *
 * Every feature through every interface that has it, on three brokers. It prints the CPU time per unit: that of the brokers,
 * and that of the client if it is Relevo's own. Their sum is compared with that of the cheapest interface for the same load,
 * and with that of DIR, a built clone of another version. A first round warms up. PATTERN chooses among `loads.ts`.
 */
import { randomUUID } from 'node:crypto';
import { join, relative, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import Table from 'cli-table3';
import { fromNpm, installed } from '../../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster, processCost } from '../../lib/cluster.ts';
import { chosen, countOf, writeJson } from '../../lib/command.ts';
import { median, rounded } from '../../lib/figures.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { CLI, ROOT } from '../../lib/paths.ts';
import { LOADS, Topics, type Load } from './loads.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    before: { type: 'string' },
    only: { type: 'string', default: '' },
    interfaces: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    profiles: { type: 'string' },
    json: { type: 'string' },
  },
});
const IS_OWN_CLIENT = { sdk: true, grpc: false, kafka: false, http: false, mqtt: false, cli: true };
const interfaces = new Map(chosen('interface', values.interfaces, IS_OWN_CLIENT));
const QUICK_SHARE = 0.02;

/** Microseconds of CPU time per unit. */
interface Cost {
  readonly brokers: number;
  readonly client: number;
}

/** A version's brokers, with a process for each interface. */
async function start(root: string, kafkaClient: string) {
  const cli = join(root, relative(ROOT, CLI));
  const cluster = await TestCluster.start({
    cli,
    listeners: ['mqtt', 'kafka'],
    settings: { ...LONG_TIMEOUTS, 'http.api': true, 'group.initial.rebalance.delay.ms': 0 },
    settingsOf: (id, at) => ({
      'listener.mqtt': at(id, 'mqtt'),
      'listener.kafka': at(id, 'kafka'),
    }),
    nodeArguments: () =>
      values.profiles && root === ROOT ? ['--cpu-prof', `--cpu-prof-dir=${values.profiles}`] : [],
  });
  const { bootstrap, brokers } = cluster;
  const addresses = JSON.stringify({
    root,
    cli,
    bootstrap,
    kafkaClient,
    kafka: [cluster.addressOf(1, 'kafka')],
    http: brokers[0].httpAddress,
    mqtt: cluster.addressOf(1, 'mqtt'),
  });
  const relevo = await Relevo.connect({ bootstrap, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic: 'mqtt', partitions: 6, ifNotExists: true });
  const topics = new Topics(relevo);
  const clients = new Map<string, LineProcess>();
  const brokersMs = () => brokers.reduce((sum, { pid = 0 }) => sum + processCost(pid).cpuMs, 0);

  async function ask(name: string, request: object) {
    const client = clients.getOrInsertComputed(
      name,
      () =>
        new LineProcess(process.execPath, [
          join(import.meta.dirname, 'client.mjs'),
          name,
          addresses,
        ]),
    );
    const { answer, error } = JSON.parse(await client.ask(JSON.stringify(request)));
    if (error !== undefined) throw new Error(`${name} failed: ${error}`);
    return answer;
  }

  async function measure(name: string, load: Load): Promise<Cost> {
    const group = randomUUID();
    const topic = name === 'mqtt' ? group : await topics.for(load, group);
    const request = { action: 'run', ...load, topic, group };
    if (name === 'mqtt' && load.feature === 'read') {
      await ask(name, { ...request, feature: 'subscribe' });
      await topics.publish(load, topic);
    }
    if (/write|transactions|list/i.test(load.feature))
      await ask(name, { ...load, action: 'prepare' });
    const startMs = brokersMs();
    const clientMs = await ask(name, request);
    const perUnit = (ms: number) => (1000 * ms) / load.count;
    return {
      brokers: perUnit(brokersMs() - startMs),
      client: interfaces.get(name) ? perUnit(clientMs) : 0,
    };
  }

  async function end(): Promise<void> {
    for (const client of clients.values()) client.signal('SIGKILL');
    await relevo.close();
    if (values.profiles) await Promise.all(brokers.map((broker) => broker.stop()));
    await cluster.destroy();
  }

  return { measure, end, featuresOf: (name: string) => ask(name, { action: 'features' }) };
}

type Version = Awaited<ReturnType<typeof start>>;
const sumOf = ({ brokers, client }: Cost): number => brokers + client;

/** One line for each interface that has the load's feature. The versions take turns. */
async function linesOf(versions: readonly Version[], title: string, whole: Load) {
  const rounds = values.quick ? 1 : 1 + countOf('rounds', values.rounds, 100);
  const lines = [];
  for (const name of interfaces.keys()) {
    const count = Math.ceil(
      (whole.countOf?.[name] ?? whole.count) * (values.quick ? QUICK_SHARE : 1),
    );
    if (count === 0 || !(await versions[0].featuresOf(name)).includes(whole.feature)) continue;
    const costs = versions.map((): Cost[] => []);
    for (let round = 0; round < rounds; round++)
      for (const [at, version] of versions.entries())
        costs[at].push(await version.measure(name, { ...whole, count }));
    const [own, before] = costs.map((all) => (values.quick ? all : all.slice(1)));
    const ratios = before?.map((other, round) => sumOf(own[round]) / sumOf(other));
    const [brokers, client] = [
      median(own.map((cost) => cost.brokers)),
      median(own.map((cost) => cost.client)),
    ];
    lines.push({
      load: title,
      interface: name,
      brokers,
      client,
      toBefore: ratios && median(ratios),
    });
    console.log(`${title}, ${name}: ${rounded(brokers)} + ${rounded(client)} µs`);
  }
  const cheapest = Math.min(...lines.map(sumOf));
  return lines.map((line) => ({ ...line, toCheapest: sumOf(line) / cheapest }));
}

export async function run(): Promise<boolean> {
  const found = installed('bench/@platformatic/kafka', {
    ...fromNpm('', '@platformatic/kafka@2.20.0'),
    command: (folder) => [folder],
  });
  if ('missing' in found) throw new Error(`Kafka's client is missing: ${found.missing}`);
  const versions: Version[] = [];
  const lines = [];
  try {
    for (const root of values.before === undefined ? [ROOT] : [ROOT, resolve(values.before)])
      versions.push(await start(root, found.command[0]));
    for (const [title, load] of Object.entries(LOADS))
      if (new RegExp(values.only).test(title))
        lines.push(...(await linesOf(versions, title, load)));
  } finally {
    await Promise.all(versions.map((version) => version.end()));
  }
  const head = ['µs of CPU per unit', 'interface', 'brokers', 'client', '÷ cheapest', '÷ before'];
  const table = new Table({ head, style: { head: [], border: [], compact: true } });
  for (const { load, interface: name, brokers, client, toCheapest, toBefore } of lines)
    table.push([
      load,
      name,
      ...[brokers, client, toCheapest, toBefore].map((figure) => (figure ? rounded(figure) : '')),
    ]);
  console.log(table.toString());
  writeJson(values.json, lines);
  return lines.length > 0;
}

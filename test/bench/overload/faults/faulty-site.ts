/** Three brokers with their default settings, of which one can be given a fault. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { Relevo } from '@relevo/client';
import { activeController } from '../../../lib/active-controller.ts';
import {
  TestCluster,
  nowMs,
  type BrokerProcess,
  type ClusterOptions,
} from '../../../lib/cluster.ts';
import { CLI, ROOT } from '../../../lib/paths.ts';
import { pause, until } from '../../../lib/wait.ts';
import { incidentsOf } from '../relevo-site.ts';
import type { Topics } from '../rows.ts';
import type { Site } from '../site.ts';
import { Links, sourceOf } from './links.ts';
import { compilePreload } from './preload.ts';
import type { FaultRow } from './rows.ts';

const IDS = [1, 2, 3];
const RETURN_MS_MAX = 20 * 60_000;

const listenersOf = (hasProxies: boolean): ClusterOptions => ({
  listeners: ['kafka', 'peers', 'proxy'],
  settingsOf: (id, at) => ({
    'listener.kafka': at(id, 'kafka'),
    ...(hasProxies && {
      'listener.grpc': `${at(id)},peers://${at(id, 'peers')}`,
      'advertised.grpc': `${at(id)},peers://${at(id, 'proxy')}`,
      'inter.broker.listener.name': 'peers',
      'controller.quorum.voters': IDS.map((voter) => `${voter}@${at(voter, 'proxy')}`).join(),
    }),
  }),
});

export type FaultySite = Awaited<ReturnType<typeof startFaultySite>>;

export async function startFaultySite(
  root: string,
  row: FaultRow,
  settings: Record<string, string>,
) {
  const { syncMs = 0, writeMs = 0, linkMs = 0, pauses, role } = row;
  const cli = join(root, relative(ROOT, CLI));
  const cluster = await TestCluster.create({ cli, settings, ...listenersOf(linkMs > 0) });
  const { brokers, addressOf } = cluster;
  const links = new Links();
  for (const id of linkMs > 0 ? IDS : [])
    await links.add(id, addressOf(id, 'proxy'), addressOf(id, 'peers'));
  const { control, blocked } = startPreloaded(cluster);
  await cluster.ready();
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  const controller = await activeController(relevo);
  const victim = cluster.broker(role === 'controller' ? controller : (controller % IDS.length) + 1);
  const others = IDS.filter((id) => id !== victim.id);
  const leaders = { follower: others, leader: [victim.id], controller: IDS }[role];
  const topics: string[] = [];
  const site: Site = {
    pids: brokers.flatMap(({ pid }) => pid ?? []),
    ca: '',
    addresses: (protocol) =>
      protocol === 'kafka' ? IDS.map((id) => addressOf(id, 'kafka')) : cluster.bootstrap,
    incidents: async () => incidentsOf(brokers, await Promise.all(brokers.map(metricsOf))),
    async end({ keepsLogs } = { keepsLogs: false }) {
      await relevo.close();
      await cluster.destroy({ keep: keepsLogs });
      links.close();
      if (keepsLogs) console.error(`  broker ${victim.id} had the fault; see ${cluster.directory}`);
    },
  };
  return {
    ...site,
    /** Places the leaders as the row's role says. */
    createTopic: async (_: Site, { name: topic, partitions }: Topics): Promise<void> => {
      const assignment = Array.from({ length: partitions }, (__, at) => [
        ...new Set([leaders[at % leaders.length], ...IDS]),
      ]);
      topics.push(topic);
      await relevo.admin.createTopic({ topic, assignment });
    },
    /** A slow disk or link stays slow afterwards, so that its end does not rescue a waiting write. */
    async suffer(forMs: number): Promise<void> {
      writeFileSync(control, `${victim.directory} ${syncMs} ${writeMs}`);
      links.slow = { id: victim.id, delayMs: linkMs };
      if (pauses === undefined) return pause(forMs);
      for (const endMs = nowMs() + forMs; nowMs() < endMs;) {
        victim.signal('SIGSTOP');
        await pause(pauses.forMs);
        victim.signal('SIGCONT');
        await pause(pauses.everyMs - pauses.forMs);
      }
    },
    /** Ends the fault of the disk, and returns the delayed calls that the event loop has made. */
    mendDisk(): string[] {
      writeFileSync(control, '');
      return readFileSync(blocked, 'utf8').split('\n').filter(Boolean);
    },
    /** Resolves when all replicas are in sync, and the preferred ones lead. */
    async untilReturned(): Promise<void> {
      const hasReturned = async (): Promise<boolean> =>
        (await relevo.admin.describeTopic(topics[0])).partitions.every(
          ({ leader, replicas, isr }) => leader === replicas[0] && isr.length === replicas.length,
        );
      await until('the broker to return', hasReturned, { deadlineMs: RETURN_MS_MAX, everyMs: 500 });
    },
  };
}

const metricsOf = async ({ httpAddress }: BrokerProcess): Promise<string> =>
  (await fetch(`http://${httpAddress}/metrics`)).text();

function startPreloaded({ directory, brokers }: TestCluster): { control: string; blocked: string } {
  const library = compilePreload(directory);
  const [control, blocked] = ['control', 'blocked'].map((name) => join(directory, name));
  writeFileSync(blocked, '');
  const { env } = process;
  for (const broker of brokers) {
    process.env = {
      ...env,
      LD_PRELOAD: library,
      SLOWDISK: control,
      SLOWDISK_LOG: blocked,
      SOURCE_ADDRESS: sourceOf(broker.id),
      // Without it the broker may run in a child process, which a pause would miss.
      UV_THREADPOOL_SIZE: '16',
    };
    broker.start();
  }
  process.env = env;
  return { control, blocked };
}

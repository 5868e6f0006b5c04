/** Three brokers of Relevo that serve all four protocols. */
import { rmSync } from 'node:fs';
import { join, relative } from 'node:path';
import { text } from 'node:stream/consumers';
import { createSecureContext } from 'node:tls';
import { TestCluster, type BrokerProcess } from '../../lib/cluster.ts';
import { CLI, ROOT } from '../../lib/paths.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { httpCall } from './loads/wires.ts';
import type { Row } from './rows.ts';
import { RETENTION, USER, createUser, type Incidents, type Site } from './site.ts';

interface Options {
  readonly settings?: Readonly<Record<string, string>>;
  /** A folder for the brokers' CPU profiles. */
  readonly profiles?: string | undefined;
}

const LEASE_LOST = /^(no controller answered|fenced:)/;

export async function startRelevoSite(
  root: string,
  row: Row,
  { settings, profiles }: Options,
): Promise<Site> {
  const files = await secureFiles();
  const { isSecure = false, heapMb } = row;
  const cluster = await TestCluster.create({
    cli: join(root, relative(ROOT, CLI)),
    listeners: ['kafka', 'mqtt', 'secure-grpc', 'secure-kafka', 'secure-mqtt'],
    settings: {
      ...RETENTION,
      'http.api': true,
      'mqtt.topics': `${row.topics.name}/#=${row.topics.name}`,
      // The balancer's moves of leaders would count as elections.
      'balancer.mode': 'off',
      ...(isSecure && {
        ...files.settings,
        'listener.security.protocol.map': 'http:SASL_SSL',
        'super.users': `User:ANONYMOUS;User:${USER}`,
      }),
      ...settings,
    },
    settingsOf: (id, at) =>
      Object.fromEntries(
        Object.entries({ grpc: at(id), kafka: at(id, 'kafka'), mqtt: at(id, 'mqtt') }).map(
          ([protocol, plain]) => [
            `listener.${protocol}`,
            isSecure ? `PLAINTEXT://${plain},SASL_SSL://${at(id, `secure-${protocol}`)}` : plain,
          ],
        ),
      ),
    nodeArguments: (id) => [
      ...(heapMb === undefined ? [] : [`--max-old-space-size=${heapMb}`]),
      ...(profiles === undefined
        ? []
        : ['--cpu-prof', `--cpu-prof-dir=${join(profiles, `${row.load}-${id}`)}`]),
    ],
  });
  const { brokers } = cluster;
  const login = isSecure && {
    tls: createSecureContext(files.tls),
    auth: `${ADMIN.username}:${ADMIN.password}`,
  };
  const get = async (broker: BrokerProcess, path: string): Promise<string> => {
    if (!broker.running) throw new Error(`broker ${broker.id} has died: see ${broker.logFile}`);
    return text(await httpCall(broker.httpAddress, { path, ...login }));
  };
  for (const broker of brokers) broker.start();
  const site: Site = {
    pids: brokers.flatMap(({ pid }) => pid ?? []),
    ca: files.tls.ca,
    addresses: (protocol, wantsSecure = false) =>
      brokers.map(({ id, address, httpAddress }) => {
        if (protocol === 'http') return httpAddress;
        if (wantsSecure) return cluster.addressOf(id, `secure-${protocol}`);
        return protocol === 'grpc' ? address : cluster.addressOf(id, protocol);
      }),
    incidents: async () =>
      incidentsOf(brokers, await Promise.all(brokers.map((broker) => get(broker, '/metrics')))),
    async end({ keepsLogs } = { keepsLogs: false }) {
      if (profiles !== undefined) await Promise.allSettled(brokers.map((broker) => broker.stop()));
      await cluster.destroy({ keep: keepsLogs });
      if (!keepsLogs) return;
      for (const { directory } of brokers) rmSync(directory, { recursive: true, force: true });
      console.error(`  the brokers' logs are in ${cluster.directory}`);
    },
  };
  try {
    await until('the brokers', () => Promise.all(brokers.map((broker) => get(broker, '/readyz'))), {
      everyMs: 100,
    });
    if (isSecure) await createUser(site);
  } catch (error) {
    await site.end({ keepsLogs: true });
    throw error;
  }
  return site;
}

export function incidentsOf(
  brokers: readonly BrokerProcess[],
  metrics: readonly string[],
): Incidents {
  const valuesOf = (name: string): number[] =>
    metrics.map((page) => {
      const value = new RegExp(`^relevo_${name}(?:\\{.*\\})? (\\d+)`, 'm').exec(page)?.[1];
      if (value === undefined) throw new Error(`a broker lacks the metric relevo_${name}`);
      return Number(value);
    });
  const sumOf = (name: string): number => valuesOf(name).reduce((sum, value) => sum + value);
  return {
    elections: Math.max(...valuesOf('quorum_term')) + sumOf('controller_leader_elections_total'),
    fencings: sumOf('controller_fenced_brokers_total'),
    degradations: brokers
      .flatMap((broker) => broker.logLines())
      .filter(({ event }) => event === 'broker degraded').length,
    lostLeases: brokers
      .flatMap((broker) => broker.logLines())
      .filter(({ event }) => LEASE_LOST.test(event)).length,
  };
}

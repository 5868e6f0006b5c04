/** Real brokers expose exactly the metrics in METRICS.md, and all that rules and dashboards use. */
import { Relevo } from '@relevo/client';
import { MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { BusyGroups, SOON } from '../observability/busy-groups.ts';
import { withCertificate } from '../observability/certificate.ts';
import {
  dashboards,
  documentedMetrics,
  exposedMetrics,
  metricsIn,
  queriesOf,
  read,
} from '../observability/sources.ts';
import { stallTransaction } from '../observability/stalled-transaction.ts';
import { startMirror } from '../observability/start-mirror.ts';

let cluster: TestCluster;
let source: TestCluster;
/**
 * The metrics of all brokers together, because only the leader of the quorum reports on its voters.
 */
let exposition: string;

beforeAll(async () => {
  cluster = await TestCluster.start({
    settings: { ...SOON, ...(await withCertificate()), 'archive.store': storeDirectory() },
  });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: 'orders' });
  source = await TestCluster.start({ brokers: 1 });
  await startMirror(relevo, source);
  const groups = new BusyGroups(relevo, 'orders');
  await groups.report();
  await groups.stall();
  const commit = await stallTransaction(relevo);
  const kafka = await KafkaConnection.open(cluster.broker(1).kafkaAddress);
  const asked = metadataRequest({ topics: [metadataRequestTopic({ name: 'no such name' })] });
  await kafka.call(MetadataApi, asked);
  exposition = await until('reports on the voters, the topic and the groups', async () => {
    const texts = await Promise.all(
      cluster.brokers.map(async ({ httpAddress }) =>
        (await fetch(`http://${httpAddress}/metrics`)).text(),
      ),
    );
    const voters = texts.join('\n').match(/^relevo_quorum_voter_lag_entries\{/gm) ?? [];
    const holders = texts.filter((text) => text.includes('{topic="orders"}'));
    const isStalled = [
      'group_stalled',
      'group_blocked',
      'group_problem',
      'share_stalled',
      'transaction_stalled',
    ].every((what) => texts.some((text) => text.includes(`relevo_${what}_seconds{`)));
    return voters.length === 2 && holders.length === 3 && isStalled && texts.join('\n');
  });
  await commit();
  await groups.stop();
  kafka.close();
  await relevo.close();
});

afterAll(() => Promise.all([cluster.destroy(), source.destroy()]));

const byName = (a: { readonly name: string }, b: { readonly name: string }): number =>
  a.name < b.name ? -1 : 1;

test('the key of the record at which a group is stalled is not shown', () => {
  expect(exposition).toMatch(/^relevo_group_stalled_seconds\{.*key=""/m);
  expect(exposition).not.toContain('"k1"');
});

test('the table has every metric with its type and labels', () => {
  const exposed = new Map(exposedMetrics(exposition).map((facts) => [facts.name, facts]));
  const documented = documentedMetrics().map(({ name, type, labels }) => ({
    name,
    type,
    labels: labels === 'none' ? '' : labels,
  }));
  expect(documented.toSorted(byName)).toEqual([...exposed.values()].toSorted(byName));
});

test('each metric has the help text from the table', () => {
  const table = read('METRICS.md');
  for (const [, name, help = ''] of exposition.matchAll(/^# HELP (\S+) (.*)$/gm)) {
    const row = table.split('\n').find((line) => line.startsWith(`| \`${name}\` `)) ?? '';
    expect(row).toContain(`| ${help.replace(/\.$/, '')}`);
  }
});

test('rules and dashboards use only metrics that brokers expose', () => {
  const exposed = new Set(exposedMetrics(exposition).map(({ name }) => name));
  const named = metricsIn(
    [
      read('alerts.yml'),
      ...dashboards().flatMap((dashboard) => [
        ...queriesOf(dashboard).map(({ expr }) => expr),
        JSON.stringify(dashboard.templating),
      ]),
    ].join('\n'),
  );
  expect(named.size).toBeGreaterThan(40);
  expect([...named].filter((name) => !exposed.has(name))).toEqual([]);
});

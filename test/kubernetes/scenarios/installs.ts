/** What the values of a new release bring about. */
import assert from 'node:assert/strict';
import { connectAsync } from 'mqtt';
import { parse } from 'yaml';
import { api, eventually, nodeNamed, restartsOf, whyUnscheduled } from '../lib/kubernetes.ts';
import { underLoad } from '../lib/load.ts';
import type { Releases } from '../lib/releases.ts';

/** These warnings are true here: the release has no logins, and three nodes share the machine's cores. */
const DESERVED = /without a login|stalls repeatedly|the event loop was blocked/;

/** Brokers spread over the zones, take them as their racks, and log no false warning. */
export async function install(releases: Releases): Promise<void> {
  await releases.clear();
  const release = await releases.shared();
  await underLoad(release, async () => {
    assert.match(await release.relevo('cluster', 'status'), /zone-a/);
  });
  const { brokers } = await release.describe();
  assert.equal(new Set(brokers.map(({ rack }) => rack)).size, 3);
  for (const { id, rack } of brokers) {
    const pod = await release.pod(id);
    const { labels } = (await nodeNamed(pod.spec.nodeName)).metadata;
    assert.deepEqual([rack, restartsOf(pod)], [labels['topology.kubernetes.io/zone'], 0]);
  }
  const events = release.logs.events();
  assert.ok(
    events.some(({ event }) => event === 'broker unfenced'),
    'the logs were not captured',
  );
  assert.deepEqual(
    events
      .filter(({ level, event }) => level !== 'info' && !DESERVED.test(event))
      .map(({ event }) => event),
    [],
  );
}

/** With two allowed nodes and one broker for each, the third pod has nowhere to go. */
export async function affinity(releases: Releases): Promise<void> {
  const release = await releases.fresh();
  const matchExpressions = [
    { key: 'kubernetes.io/hostname', operator: 'NotIn', values: ['node-3'] },
  ];
  const nodeAffinity = {
    requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions }] },
  };
  await release.install({ antiAffinity: 'hard', affinity: { nodeAffinity } });
  const nodes = await eventually(
    'two pods to be placed, and one to be refused by both rules',
    async () => {
      const pods = await release.pods();
      const placed = pods.map(({ spec }) => spec.nodeName).filter(Boolean);
      const why = pods.map(whyUnscheduled).join();
      return (
        placed.length === 2 &&
        why.includes('node affinity') &&
        why.includes('anti-affinity') &&
        placed
      );
    },
  );
  assert.deepEqual(nodes.toSorted(), ['node-1', 'node-2']);
}

/** A worker imports a file, a device publishes, and a client reads both through the load balancers of the chart's README.md. */
export async function outsideAndWorkers(releases: Releases): Promise<void> {
  const release = await releases.fresh();
  // Nothing gives a load balancer an address here, so the name of its service stands for it.
  const host = `orders-outside-{id}.${release.namespace}`;
  const source = { kind: 'files', paths: 'sales.csv', format: 'csv' };
  await release.install({
    ...parse(release.printed('type: LoadBalancer', { 'orders-{id}.example.org': host })),
    ...parse(release.printed('mqtt.topics')),
    workers: {
      shop: {
        pipelines: JSON.stringify({ name: 'sales', source, topic: 'sales' }),
        files: { 'sales.csv': 'item,cents\ntea,350\n' },
      },
    },
  });
  await release.healthy();
  await release.kubectl('rollout', 'status', 'deployment/orders-connect-shop');
  for (const id of ['0', '1', '2']) {
    const { metadata, spec } = await api<{
      metadata: { annotations: Record<string, string> };
      spec: { type: string };
    }>(`/api/v1/namespaces/${release.namespace}/services/orders-outside-${id}`);
    assert.deepEqual(
      [spec.type, metadata.annotations['external-dns.alpha.kubernetes.io/hostname']],
      ['LoadBalancer', host.replace('{id}', id)],
    );
  }
  const outside = `--bootstrap=${host.replace('{id}', '1')}:19093`;
  assert.match(await release.relevo('cluster', 'status', outside), /orders-outside-2\.\S+:19093/);
  const read = await eventually(
    'the imported row',
    async () => (await release.relevo('consume', 'sales', outside)) || false,
  );
  assert.equal(read, '{"item":"tea","cents":"350"}\n');

  const device = await connectAsync(
    `mqtt://${release.host}:1883`,
    { protocolVersion: 5, reconnectPeriod: 0 },
    false,
  );
  await device.publishAsync('sensors/hall', 'warm', { qos: 1 });
  await device.endAsync();
  assert.match(await release.relevo('consume', 'readings', outside), /warm/);
}

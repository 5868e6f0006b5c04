/** Settings that change while the brokers run. */
import { brokerId } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { PartitionImage } from '@relevo/controller/image';
import { resolveConfig } from '@relevo/node/config/node-config';
import { describeSettings } from '@relevo/node/config/setting-descriptions';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import type { SimulatedClusterOptions } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

interface Stage {
  readonly world: SimulationWorld;
  readonly cluster: SimulatedCluster;
  readonly relevo: Relevo;
  readonly admin: Relevo['admin'];
  /** The value of a setting and its source. */
  readonly shown: (name: string, broker?: number) => Promise<string>;
  readonly orders: () => PartitionImage | undefined;
}

async function staged(
  options: SimulatedClusterOptions,
  run: (stage: Stage) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world, options);
  await world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    const { admin } = relevo;
    const shown: Stage['shown'] = async (name, broker) => {
      const [setting] = await admin.describeBrokerSettings({ broker, names: [name] });
      return `${setting?.value} ${setting?.source}`;
    };
    const orders: Stage['orders'] = () =>
      cluster.parts(0)?.image().topicsByName.get('orders')?.partitions[0];
    await run({ world, cluster, relevo, admin, shown, orders });
  });
}

const refusal = (code: string, part: string): object => ({
  code,
  message: expect.stringContaining(part),
});

test("a broker's value wins over the cluster's, the file's and the default, also after a restart", () =>
  staged(
    { snapshotEntries: 2, settings: (id) => (id === 1 ? { 'log.roll.ms': '5000' } : {}) },
    async ({ cluster, admin, shown }) => {
      const all = (): Promise<string[]> =>
        Promise.all(cluster.ids.map((id) => shown('log.roll.ms', id)));
      const atStart = ['604800000 default', '5000 file', '604800000 default'];
      expect(await all()).toEqual(atStart);
      await admin.alterBrokerSettings({ set: { 'log.roll.ms': '1h' } });
      await admin.alterBrokerSettings({ broker: 2, set: { 'log.roll.ms': 2000 } });
      for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
      await cluster.start();
      expect(await all()).toEqual(['3600000 cluster', '3600000 cluster', '2000 broker']);
      expect(await admin.describeBrokerSettings({ names: ['log.roll.ms'] })).toMatchObject([
        { source: 'cluster', scope: 'broker', brokers: [{ broker: 2, value: '2000' }] },
      ]);
      await admin.alterBrokerSettings({ unset: ['log.roll.ms'] });
      await admin.alterBrokerSettings({ broker: 2, unset: ['log.roll.ms'] });
      expect(await all()).toEqual(atStart);
    },
  ));

test('balancer.mode shows the mode that counts, also if nobody has set it', async () => {
  await staged({}, async ({ shown }) => expect(await shown('balancer.mode')).toBe('auto default'));
});

test('an invalid change gets one clear error and changes nothing', () =>
  staged({}, async ({ cluster, admin }) => {
    const refused = async (set: Record<string, string>, error: object, broker?: number) => {
      const change = { broker, set: { 'log.level': 'debug', ...set } };
      await expect(admin.alterBrokerSettings(change)).rejects.toMatchObject(error);
    };
    await refused({ 'log.retension.ms': '1' }, refusal('INVALID_CONFIG', 'mean log.retention.ms?'));
    await refused({ 'retention.ms': '1' }, refusal('INVALID_CONFIG', 'relevo topic alter'));
    await refused({ 'log.retention.ms': 'soon' }, refusal('INVALID_CONFIG', 'a whole number'));
    await refused({ 'log.retention.ms': '1M' }, refusal('INVALID_CONFIG', 'log.retention.ms'));
    await refused({ 'log.retention.ms': ' ' }, refusal('INVALID_CONFIG', 'is empty'));
    await refused({ 'max.calls': '1' }, refusal('INVALID_CONFIG', 'at least 10'));
    await refused({ 'max.connections': '9' }, refusal('INVALID_CONFIG', 'at least 10'));
    await refused({ 'message.max.bytes': '0' }, refusal('INVALID_CONFIG', 'at least 100'), 1);
    await refused({ 'log.retention.ms': '0s' }, refusal('INVALID_CONFIG', 'use -1'));
    await refused({ 'log.retention.bytes': '0' }, refusal('INVALID_CONFIG', 'use -1'));
    await refused({ 'num.partitions': '10001' }, refusal('INVALID_CONFIG', 'at most 10000'));
    await refused({ 'default.replication.factor': '4' }, refusal('INVALID_CONFIG', 'at most 3'));
    await refused({ 'log.dir': 'x' }, refusal('INVALID_REQUEST', 'log.dir needs a restart'));
    await refused({ 'min.insync.replicas': '1' }, refusal('INVALID_REQUEST', 'the same on all'), 1);
    await refused({}, refusal('BROKER_ID_NOT_REGISTERED', 'the nodes are 0, 1, 2'), 7);
    await refused(
      { 'group.max.session.timeout.ms': '5s' },
      refusal('INVALID_CONFIG', 'at least group.min.session.timeout.ms'),
    );
    await expect(admin.alterBrokerSettings({ unset: ['log.levle'] })).rejects.toMatchObject(
      refusal('INVALID_CONFIG', 'mean log.level?'),
    );
    await admin.alterBrokerSettings({ set: { 'log.level': 'debug' }, validateOnly: true });
    for (const id of cluster.ids) expect(cluster.parts(id)?.image().brokerSettings.size).toBe(0);

    // Each is valid alone.
    const both = await Promise.allSettled([
      admin.alterBrokerSettings({ set: { 'group.min.session.timeout.ms': '60s' } }),
      admin.alterBrokerSettings({ set: { 'group.max.session.timeout.ms': '30s' } }),
    ]);
    expect(both.map(({ status }) => status).toSorted()).toEqual(['fulfilled', 'rejected']);
  }));

test('new defaults reach open logs and new topics, but not the topics with their own values', () =>
  staged(
    { settings: () => ({ 'log.retention.check.interval.ms': '500' }) },
    async ({ world, relevo, admin }) => {
      const producer = relevo.producer();
      const own = { 'max.message.bytes': 10_000, 'retention.ms': -1 };
      await admin.createTopic({ topic: 'orders' });
      await admin.createTopic({ topic: 'own', config: own });
      const send = (topic: string) => producer.send({ topic, value: 'x'.repeat(2000) });
      await Promise.all([send('orders'), send('own')]);
      const set = { 'message.max.bytes': 1000, 'log.retention.ms': '1s', 'num.partitions': 4 };
      await admin.alterBrokerSettings({ set });
      await world.sleep(3000);
      await expect(send('orders')).rejects.toMatchObject({ code: 'MESSAGE_TOO_LARGE' });
      await send('own');
      const earliest = async (topic: string) =>
        (await admin.listOffsets({ topic, at: 'earliest' }))[0]?.offset;
      expect([await earliest('orders'), await earliest('own')]).toEqual([1, 0]);
      expect(await admin.createTopic({ topic: 'new' })).toMatchObject({ partitions: 4 });
    },
  ));

test('controller and leader follow a new min.insync.replicas together', () =>
  staged({ voters: [0] }, async ({ world, cluster, relevo, admin, orders }) => {
    await admin.createTopic({ topic: 'orders', assignment: [[0, 1, 2]] });
    const send = () => relevo.producer().send({ topic: 'orders', value: 'x' });
    await send();
    await cluster.stop(2);
    await cluster.stop(1);
    expect(orders()).toMatchObject({ isr: [0], elr: [1] });
    await admin.alterBrokerSettings({ set: { 'min.insync.replicas': 1 } });
    await world.sleep(100);
    // Broker 1 will lack acknowledged records, so it must not be elected any more.
    expect(orders()).toMatchObject({ isr: [0], elr: [] });
    await world.within('an acknowledgement', 1000, send());

    await admin.alterBrokerSettings({ set: { 'min.insync.replicas': 3 } });
    await cluster.start([1]);
    await world.until('two are in sync', () => orders()?.isr.length === 2, 5000);
    const sent = send();
    expect(await Promise.race([sent, world.sleep(2000).then(() => 'waits')])).toBe('waits');
    await admin.alterBrokerSettings({ unset: ['min.insync.replicas'] });
    await world.within('an acknowledgement', 3000, sent);
  }));

test('a partition without a leader gets one as soon as unclean elections are allowed', () =>
  staged({ voters: [0] }, async ({ world, cluster, admin, orders }) => {
    await admin.alterBrokerSettings({ set: { 'min.insync.replicas': 1 } });
    await admin.createTopic({ topic: 'orders', assignment: [[1, 2]] });
    await cluster.stop(2);
    await cluster.stop(1);
    await cluster.start([2]);
    await world.sleep(3000);
    expect(orders()?.leader).toBe(-1);
    await admin.alterBrokerSettings({ set: { 'unclean.leader.election.enable': true } });
    await world.until('broker 2 leads', () => orders()?.leader === 2, 1000);
  }));

test('a node starts although its new file contradicts a stored value, and says so', () => {
  let file = {};
  return staged({ settings: () => file }, async ({ cluster, admin, shown }) => {
    const name = 'group.max.session.timeout.ms';
    await admin.alterBrokerSettings({ set: { [name]: '10s', 'log.level': 'warn' } });
    await cluster.stop(1);
    file = { 'group.min.session.timeout.ms': '20s' };
    cluster.reconfigure(1);
    await cluster.start([1]);
    expect(await admin.describeBrokerSettings({ broker: 1, names: [name] })).toMatchObject([
      { value: '1800000', note: expect.stringContaining('must be at least') },
    ]);
    expect([await shown('log.level', 1), await shown(name, 0)]).toEqual([
      'warn cluster',
      '10000 cluster',
    ]);
  });
});

test('a broker that has joined without a list of voters describes its settings', () => {
  const joiner = { 'controller.quorum.bootstrap.servers': 'broker-0:9093' };
  const configured = resolveConfig({
    file: { 'cluster.id': 'simulated', 'node.id': 7, 'log.dir': 'data', ...joiner },
  });
  const described = describeSettings(configured, EMPTY_IMAGE, brokerId(7));
  expect(described.find(({ name }) => name === 'node.id')).toMatchObject({
    value: '7',
    source: 'file',
  });
});

test('the scrubber follows its rate', () =>
  staged(
    { settings: () => ({ 'log.scrub.interval.ms': '1000', 'log.young.bytes.max': '0' }) },
    async ({ world, cluster, relevo, admin }) => {
      await admin.createTopic({ topic: 'orders' });
      await relevo.producer().send({ topic: 'orders', value: 'x'.repeat(500_000) });
      const set = { 'log.scrub.io.max.bytes.per.second': '64KiB' };
      await admin.alterBrokerSettings({ broker: 1, set });
      await world.sleep(9000);
      const [fast = 0, slow = 0] = [0, 1].map((id) =>
        cluster.process(id).metrics.values.get('relevo_scrubbed_bytes_total'),
      );
      expect(slow).toBeGreaterThan(0);
      expect(fast).toBeGreaterThan(2 * slow);
    },
  ));

test('the settings of a removed broker go with it', () =>
  staged({ voters: [0] }, async ({ world, cluster, admin, shown }) => {
    await admin.alterBrokerSettings({ broker: 2, set: { 'log.level': 'debug' } });
    await cluster.stop(2);
    await world.sleep(3000);
    await admin.unregisterBroker(2);
    await cluster.start([2]);
    expect(await shown('log.level', 2)).toBe('info default');
  }));

test('min.insync.racks of the cluster stops the writes while a broker lacks its rack', () => {
  const racks = ['a', 'a', 'b'];
  const settings = (id: number): Record<string, string> =>
    racks[id] ? { 'broker.rack': racks[id] } : {};
  return staged({ settings }, async ({ world, cluster, relevo, admin, orders }) => {
    const set = { 'min.insync.racks': 2, 'leader.preferred.racks': 'a' };
    await admin.createTopic({ topic: 'orders', partitions: 1 });
    await admin.createTopic({ topic: 'single', replicationFactor: 1 });
    await expect(admin.alterBrokerSettings({ set })).rejects.toMatchObject(
      refusal('INVALID_CONFIG', 'single-0 would refuse all writes'),
    );
    await admin.alterTopicConfig({ topic: 'single', set: { 'min.insync.racks': 1 } });
    await admin.alterBrokerSettings({ set });
    const send = (): Promise<unknown> =>
      relevo.producer({ deliveryTimeoutMs: 2000 }).send({ topic: 'orders', value: 'v' });
    const startIn = async (rack: string): Promise<void> => {
      racks[2] = rack;
      cluster.reconfigure(2);
      await cluster.start([2]);
      await world.until('all are in sync', () => orders()?.isr.length === 3, 10_000);
    };
    await cluster.stop(2);
    await expect(send()).rejects.toThrow('is in sync in 1 rack');
    await startIn('');
    await expect(send()).rejects.toThrow('broker 2 without broker.rack');
    expect(await admin.describeCluster()).toMatchObject({ underMinIsr: 1 });
    await cluster.stop(2);
    await startIn('c');
    expect(await send()).toMatchObject({ offset: 0 });
    await admin.alterBrokerSettings({ set: { 'leader.preferred.racks': 'c' } });
    await world.until('rack c leads', () => orders()?.leader === 2, 10_000);
  });
});

/** A rolling upgrade from the last release, with real processes. What worked before must work at each step. */
import { Relevo } from '@relevo/client';
import { METADATA_VERSION, SUPPORTED_FEATURES } from '@relevo/controller/cluster/features';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { connectInbox } from '../../lib/mqtt-inbox.ts';
import { WITH_MQTT, mqttPorts } from '../../lib/mqtt-ports.ts';
import { until } from '../../lib/wait.ts';
import { DELIVERY, readDelivery, recordDelivery } from '../../upgrade/delivery.ts';
import { PREVIOUS_COMMIT, earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';
import { MOVES, finishMoves, recordMoves } from '../../upgrade/moves.ts';
import { LONG_SESSIONS, MQTT, readMqtt, recordMqtt } from '../../upgrade/mqtt.ts';
import { OWNERS, recordOwners } from '../../upgrade/owners.ts';
import { OPTIONAL_LOGINS } from '../../upgrade/security.ts';

/** Changes metadata and retains a message through each broker, whatever its version. */
async function useEachBroker(cluster: TestCluster, step: string): Promise<void> {
  for (const [at, address] of cluster.bootstrap.entries()) {
    const relevo = await Relevo.connect({ bootstrap: [address], logLevel: 'silent' });
    const user = `${step}-${at}`;
    await relevo.admin.security.setPassword({ user, password: 'a long password' });
    await relevo.admin.security.deleteUser({ user });
    expect(await relevo.admin.security.users()).toEqual([]);
    await relevo.close();
    const lamp = await until('a session', () =>
      connectInbox(mqttPorts(cluster)[at], { clientId: 'lamp' }),
    );
    await lamp.publish('lamp', user, true);
    await lamp.subscribe('lamp');
    await lamp.takeThrough(`lamp=${user}`);
    await lamp.client.endAsync();
  }
}

test.skipIf(!hasCommit(PREVIOUS_COMMIT))(
  'groups, queues, moves, users and devices go on through a rolling upgrade ',
  { timeout: 400_000 },
  async () => {
    const previous = earlierVersion(PREVIOUS_COMMIT);
    onTestFinished(() => previous.remove());
    const settings = { ...LONG_TIMEOUTS, ...LONG_SESSIONS, ...OPTIONAL_LOGINS };
    const cluster = await TestCluster.create({ ...WITH_MQTT, settings });
    onTestFinished(() => cluster.destroy());
    const old = [previous.cli];
    for (const broker of cluster.brokers) broker.start(old);
    await cluster.ready(120_000);
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    onTestFinished(() => relevo.close());
    const { admin } = relevo;
    await admin.createTopic({ topic: 'orders', partitions: 3 });
    await recordDelivery(relevo);
    await recordMqtt(relevo, mqttPorts(cluster)[0]);
    await recordMoves(relevo);

    // Broker 1 goes back once, so the old version also reads what the new one has written.
    const steps = [[1], [2], [1, old], [1], [3]] as const;
    for (const [step, [id, program]] of steps.entries()) {
      expect(await cluster.broker(id).stop()).toBe(0);
      await relevo.producer().send({ topic: 'orders', value: `${step}` });
      cluster.broker(id).start(program);
      await cluster.ready(120_000);
      await until('all replicas to be in sync', async () =>
        (await admin.describeTopic('orders')).partitions.every(({ isr }) => isr.length === 3),
      );
      await useEachBroker(cluster, `step${step}`);
      for (const group of ['a', 'b', 'c']) {
        for await (const { value } of relevo.consumer({
          group,
          topics: [/^ord/],
          from: 'earliest',
        })) {
          if (String(value) === `${step}`) break;
        }
      }
    }

    const latest = SUPPORTED_FEATURES.get(METADATA_VERSION)?.max;
    await until(
      'the new level',
      async () => (await admin.describeCluster()).features[0]?.level === latest,
    );
    await useEachBroker(cluster, 'upgraded');
    // Each restart lets a batch pass the move's limit, so it may have ended.
    expect(await finishMoves(relevo)).toEqual({ ...MOVES, running: expect.any(Array) });
    expect(await readDelivery(relevo)).toEqual(DELIVERY);
    expect(await readMqtt(relevo, mqttPorts(cluster)[1])).toEqual(MQTT);
    await recordOwners(relevo, cluster.bootstrap);
    expect(await admin.security.deadLetterRights()).toEqual(OWNERS);
  },
);

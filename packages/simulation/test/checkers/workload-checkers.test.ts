/** What clients must never see. The checkers of histories, losses, transactions, queues and HTTP have files of their own. */
import { describe, expect, test } from 'vitest';
import { generate } from 'mqtt-packet';
import { GroupDeliveryChecker } from '#compiled/checkers/group-ledger';
import { LinearizableRegisterModel } from '#compiled/checkers/register';
import { readOffsetRange } from '#compiled/scenarios/slow-groups';
import { verifyReceipts } from '#compiled/swarm/receipts';
import { checkOldReleaseDataReadable } from '#compiled/swarm/recording';
import { checkTopicsCreatedAndDeleted } from '#compiled/workloads/check-tidy';
import { CompactionWorkload } from '#compiled/workloads/compacted-keys';
import { mqttAnomalies, outstandingMqttDeliveries } from '#compiled/workloads/mqtt/check-mqtt';
import { MqttDevice } from '#compiled/workloads/mqtt/mqtt-device';
import { startIntruder } from '#compiled/workloads/outsider';
import { scriptedScenario } from '#compiled/workloads/rig';
import { createWorkloadContext } from '#compiled/workloads/workload-context';
import { SimulationWorld } from '@relevo/simulation/world';
import { formatWriteReceiptToken, parseWriteReceiptToken } from '@relevo/record/receipt-token';

const NOTHING = /^$/;
const record = (offset) => ({ partition: 0, offset, key: 'k', number: offset + 1 });

test.each([
  [NOTHING, (ledger) => ledger.noteDelivery({ member: 'b', epoch: 2 }, record(1))],
  [/G1: two owners/, (ledger) => ledger.noteDelivery({ member: 'b', epoch: 1 }, record(1))],
  [/k 2 is not processed/, (ledger) => ledger.noteDelivery({ member: 'a', epoch: 1 }, record(2))],
  [/committed, but 1 is not processed/, (ledger) => ledger.committed(0, 2)],
  [/committed, but it was 1 before/, (ledger) => ledger.committed(0, 0, 1)],
])('the ledger of a group finds %s', (found, step) => {
  const errors = [];
  const ledger = new GroupDeliveryChecker((error) => errors.push(error));
  ledger.noteDelivery({ member: 'a', epoch: 1 }, record(0));
  ledger.processed(record(0));
  step(ledger);
  expect(errors.join()).toMatch(found);
});

test('a register allows neither a stale answer nor an early one', () => {
  const register = new LinearizableRegisterModel('old');
  register.write('new', 10)(20);
  const answers = [0, 15, 30].map((askedMs) => register.possibleValues(askedMs, askedMs + 1));
  expect(answers).toEqual([['old'], ['old', 'new'], ['new']]);
});

describe('the checks of MQTT', () => {
  // A device sends a and b. Each letter is a payload.
  test.each([
    [NOTHING, {}],
    [/D1: b was acknowledged/, { log: 'a', got: 'a' }],
    [/D1: d does not get b/, { got: 'a' }],
    [/D1: d gets c/, { got: 'abc' }],
    [/D2: b .* in the log/, { log: 'abb' }],
    [/D2: d gets b/, { got: 'abb' }],
    [/D3: b has overtaken/, { log: 'ba', got: 'ba' }],
    [/D3: d gets a/, { got: 'ba' }],
    [/D4/, { filter: 'other' }],
    [/D5: d has "a"/, { name: 'state/x', got: 'a' }],
    [/D5: d gets the old value/, { name: 'state/x', got: 'ba' }],
    [/D6: w is not sent/, { wills: '' }],
    [/D6: .* has 2/, { wills: 'ww' }],
    [/D7/, { filter: '$share/g/#', got: 'a' }],
  ])('find %s', (found, { name = 'x', filter = '#', log = 'ab', got = 'ab', wills = 'w' }) => {
    const message = (payload) => ({ name, payload, qos: 2, sentMs: 10, acknowledgedMs: 20 });
    const subscriptions = [{ filter, qos: 2, askedMs: 0, grantedMs: 1, endedMs: Infinity }];
    const history = {
      sent: ['a', 'b'].map(message),
      sessions: [{ device: 'd', subscriptions, received: got.split('').map(message) }],
      wills: [{ payload: 'w', outcome: 'due' }],
      log: new Map().set(name, log.split('')).set('wills', wills.split('')),
    };
    expect([...mqttAnomalies(history), ...outstandingMqttDeliveries(history)].join('\n')).toMatch(
      found,
    );
  });

  const publish = (messageId) => ({ cmd: 'publish', topic: 'x', payload: 'a', qos: 1, messageId });

  test.each([
    [/D8: .* in use/, [publish(1), publish(1)]],
    [/D8: .* Receive Maximum/, Array.from({ length: 21 }, (_, at) => publish(at + 1))],
    [/D9/, [{ cmd: 'connack', reasonCode: 0, sessionPresent: true }]],
  ])('find %s in the packets of a faulty server', async (found, packets) => {
    const world = new SimulationWorld({ seed: 1 });
    const bytes = Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 })));
    const run = world.run(async () => {
      const { sockets } = await world.boot('server');
      await sockets.listen('server:1883', (socket) => ({
        onBytes: () => socket.send([bytes]),
        onEnd() {},
      }));
      const stage = {
        ...createWorkloadContext(world, ['server:1883']),
        history: { sessions: [], wills: [] },
      };
      // The last choice is MQTT 5.
      const prng = Object.assign(world.prng.split('d'), { pick: (all) => all.at(-1) });
      void new MqttDevice({ stage, prng, name: 'd', ports: await world.boot('d') }, false).connect(
        {},
      );
      await world.sleep(1_000);
    });
    await expect(run).rejects.toThrow(found);
  });
});

describe('on a running cluster', () => {
  /** Runs `spoil` when orders-0 has one record. */
  const spoiled = (spoil) =>
    scriptedScenario('test', async ({ start }) => {
      const rig = await start({ brokers: 1 });
      await rig.client.admin.createTopic({ topic: 'orders', partitions: 1, replicationFactor: 1 });
      const producer = rig.client.producer({ receiptTokens: true });
      const { token } = await producer.send({ topic: 'orders', value: 'a' });
      await spoil({ ...rig, producer, token });
      await rig.world.sleep(1_000);
    })(1);
  const recorded = (value) => ({ records: [{ topic: 'orders', partition: 0, offset: 0, value }] });
  const tidy = ({ world, client, cluster }, live = []) =>
    checkTopicsCreatedAndDeleted(world, {
      client,
      replicas: cluster.replicas(),
      topics: { live, deletedIds: new Set() },
      isLogged: () => false,
    });

  test('nothing is found while all is well', async () => {
    const run = spoiled(async (rig) => {
      await verifyReceipts(rig, { kept: [rig.token] });
      await checkOldReleaseDataReadable(rig, recorded('a'));
      await readOffsetRange(rig, 'g', { topic: 'orders', partition: 0, from: 0, end: 1 });
      await tidy(rig);
      await rig.cluster.untilFullyHealthy();
    });
    await expect(run).resolves.toBeDefined();
  });

  test.each([
    [
      /upgrade: .* not the recorded record/,
      (rig) => checkOldReleaseDataReadable(rig, recorded('b')),
    ],
    [
      /a true receipt is lost/,
      (rig) =>
        verifyReceipts(rig, {
          kept: [formatWriteReceiptToken({ ...parseWriteReceiptToken(rig.token), recordCrc: 1 })],
        }),
    ],
    [/gone was created, but does not exist/, (rig) => tidy(rig, [{ name: 'gone', topicId: 'x' }])],
    [/L6/, ({ cluster }) => cluster.damage.olderCopies.add(0)],
    // This cluster has no secret.
    [/an outsider's call was not rejected/, (rig) => startIntruder(rig, { isOpen: false })],
    [
      /L3/,
      ({ cluster }) => {
        const { disk } = cluster.replica(0);
        const file = disk.port().open('/other.log', 'create');
        disk.fail({ operation: 'datasync' });
        expect(() => file.datasyncNow()).toThrow('simulated fault');
        file.write(Uint8Array.of(1), 0);
      },
    ],
    [
      /P6: orders-0 .* lacks that on disk/,
      ({ cluster }) => {
        const { disk, dataDir } = cluster.replica(0);
        for (const { name } of disk.list(dataDir))
          if (/^(journal|young-logs)/.test(name)) disk.port().remove(`${dataDir}/${name}`);
        disk.port().syncDirectoryNow(dataDir);
      },
    ],
    [
      /liveness: .* node 0: it is not running/,
      ({ cluster }) => cluster.stop(0).then(() => cluster.untilFullyHealthy(100)),
    ],
    [
      /missed records \(G3\)/,
      async (rig) => {
        await rig.client.admin.deleteRecords({ topic: 'orders', before: 1 });
        await readOffsetRange(rig, 'g', { topic: 'orders', partition: 0, from: 0, end: 1 });
      },
    ],
  ])('the checkers find %s', (found, spoil) => expect(spoiled(spoil)).rejects.toThrow(found));

  test('a decommission that does not end is found', async () => {
    const run = spoiled(({ cluster }) => {
      cluster.monitor.images.newest = { ...cluster.image, decommissioning: [0] };
      return cluster.untilFullyHealthy(0);
    });
    await expect(run).rejects.toThrow('M4');
  });

  test.each([
    ['a consumer', (keys, rig) => keys.checkConsumer(rig)],
    ['broker-0', (keys, { cluster }) => keys.checkReplica(cluster.replica(0), 1)],
  ])('a wrong value of a compacted key is found at %s', async (reader, check) => {
    const run = spoiled(async (rig) => {
      const keys = new CompactionWorkload(rig.world, rig.world.prng);
      await rig.client.admin.createTopic({ topic: 'prices', partitions: 1, replicationFactor: 1 });
      await keys.write(
        { send: ({ topic, key }) => rig.producer.send({ topic, key, value: 'wrong' }) },
        1,
      );
      await check(keys, rig);
    });
    await expect(run).rejects.toThrow(`but ${reader} has wrong`);
  });
});

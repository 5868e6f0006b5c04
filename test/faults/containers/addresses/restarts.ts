/** The steps of a run. They need a process that is in the brokers' network. */
import assert from 'node:assert/strict';
import { Relevo } from '@relevo/client';
import { GrpcDialer } from '@relevo/runtime/grpc-dialer';
import type { Command } from '../../../interop/install.ts';
import { untilHandedBack } from '../../../lib/workload.ts';
import { Load, PARTITIONS, TOPIC } from './load.ts';
import { IDS, WAIT_LIMITS, bootstrapAt, type MovingCluster } from './moving-cluster.ts';

export async function runRestarts(
  cluster: MovingCluster,
  { restarts, subnet, writer }: { restarts: number; subnet: string; writer: Command },
): Promise<void> {
  // The engine gives the lowest addresses to the other containers.
  let host = 10;
  const newIp = (): string => subnet.replace(/\d+\/\d+$/, String(++host));
  await cluster.up(IDS.map(newIp));
  const relevo = await Relevo.connect({ bootstrap: bootstrapAt(9093), logLevel: 'error' });
  await relevo.admin.createTopic({ topic: TOPIC, partitions: PARTITIONS, replicationFactor: 3 });
  const load = new Load(relevo, writer);
  await load.flows();
  const healthy = (): Promise<void> => untilHandedBack(relevo, WAIT_LIMITS.deadlineMs);
  const wronglyFenced: unknown[] = [];

  async function step(name: string, stopped: readonly number[], work: () => Promise<void>) {
    const { brokers, controllerId } = await relevo.admin.describeCluster();
    const startMs = Date.now();
    await work();
    await healthy();
    await load.flows();
    const epochs = brokers.filter(({ id }) => stopped.includes(id)).map((one) => one.brokerEpoch);
    const all = await cluster.fencedSince(startMs);
    const fenced = all.filter(({ brokerEpoch }) => !epochs.includes(brokerEpoch));
    wronglyFenced.push(...fenced);
    console.log(
      `${name} (controller ${controllerId}, ${Math.round((Date.now() - startMs) / 1000)} s): ` +
        `longest write: ${load.longestSince(startMs)}; ` +
        `fenced: ${all.length - fenced.length} stopped, ${fenced.length} healthy`,
    );
  }

  /** Returns the address that the broker has left. */
  async function move(id: number, ip: string, name: string): Promise<string> {
    const old = cluster.ipOf(id);
    assert.notEqual(ip, old);
    await step(`${name}: broker ${id}, ${old} to ${ip}`, [id], () => cluster.restart(id, ip));
    assert.equal(await new GrpcDialer({}).probe(`${old}:9093`, 300), 'silent');
    return old;
  }

  let [last, left] = [0, ''];
  for (let count = 1; count <= restarts; count++) {
    last = (last % IDS.length) + 1;
    left = await move(last, newIp(), `restart ${count}`);
  }
  left = await move((last % IDS.length) + 1, left, 'swap');
  await move(last, left, 'swap');

  await step('down and up, two brokers swapped and one at a new address', IDS, async () => {
    await cluster.down();
    await cluster.up([cluster.ipOf(2), cluster.ipOf(1), newIp()]);
  });
  await step('broker 3 restarts in place, while all others have no DNS', [3], () =>
    cluster.withoutDns([1, 2], () => cluster.restart(3, cluster.ipOf(3)).then(healthy)),
  );

  console.log(`${await load.finish()} records, none lost, doubled or out of order`);
  assert.deepEqual(wronglyFenced, [], 'healthy brokers were fenced');
}

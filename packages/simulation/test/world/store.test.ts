/** The faults of the simulated object store. */
import type { ObjectStore } from '@relevo/base/object-store';
import { NO_OBJECT_STORE_FAULTS, SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { expect, test } from 'vitest';
import { objectStoreContract } from '../../../base/test/object-store-contract.ts';

const BYTES = Uint8Array.of(1, 2, 3);
const KEYS = Array.from({ length: 200 }, (_, n) => `a/${1000 + n}`);

function staged(
  run: (port: ObjectStore, store: SimulatedObjectStore, world: SimulationWorld) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 1 });
  const store = new SimulatedObjectStore(world);
  return world.run(async () => {
    await world.boot('node');
    await run(store.port('node'), store, world);
  });
}

objectStoreContract(staged);

test('a listing has each key once, in pages and out of order', () =>
  staged(async (port, store) => {
    for (const key of [...KEYS, 'b/1']) await port.put(key, [BYTES]);
    const listed: string[] = [];
    for await (const page of port.list('a/')) listed.push(...page.map(({ key }) => key));
    expect(listed).not.toEqual(KEYS);
    expect(listed.sort()).toEqual(KEYS);
    expect(store.requests.list).toBeGreaterThan(3);
  }));

test('writes whose answers are lost take effect, some after the failure', () =>
  staged(async (port, store, world) => {
    store.faults = { ...NO_OBJECT_STORE_FAULTS, lostAnswerChance: 1 };
    const results = await Promise.allSettled(KEYS.map((key) => port.put(key, [BYTES])));
    expect(results.filter(({ status }) => status === 'fulfilled')).toEqual([]);
    expect(store.objects.size).toBeLessThan(KEYS.length);
    await world.until('all have arrived', () => store.pending === 0, 6_000);
    expect(store.keys()).toEqual(KEYS);
  }));

test('the write of a killed process takes effect, and is not answered', () =>
  staged(async (port, store, world) => {
    const written = port.put('a/1', [BYTES]);
    await world.process('node').kill({ unsynced: 'keep' });
    await expect(world.within('an answer', 1_000, written)).rejects.toThrow('timed out');
    expect(store.keys()).toEqual(['a/1']);
  }));

test('an outage hits the named host, and damage is served as it is', () =>
  staged(async (port, store) => {
    store.outage({ host: 'other' });
    await port.put('a/1', [BYTES]);
    const end = store.outage({ host: 'node' });
    await expect(port.delete('a/1')).rejects.toMatchObject({ code: 'UNAVAILABLE' });
    end();
    store.damage('a/1', -1);
    expect(await port.get('a/1')).toEqual(Uint8Array.of(1, 2, 2));
  }));

test('a locked bucket refuses to replace or delete an object, and keeps it', () =>
  staged(async (port, store) => {
    store.refusesReplacing = true;
    store.undeletable = (key) => key === 'a/1';
    for (const key of ['a/1', 'a/2']) await port.put(key, [BYTES]);
    await expect(port.put('a/1', [])).rejects.toMatchObject({ code: 'REFUSED' });
    await expect(port.delete('a/1')).rejects.toMatchObject({ code: 'REFUSED' });
    await port.delete('a/2');
    expect([...store.objects]).toEqual([['a/1', BYTES]]);
  }));

test('two clusters run in one world', () =>
  staged(async (_, store, world) => {
    const first = new InvariantCheckedCluster(world, { store });
    const second = new InvariantCheckedCluster(world, { store, name: 'second', brokers: 1 });
    await Promise.all([first.start(), second.start()]);
    const { admin } = await bootSimulatedClient(world, 'client', second.addresses);
    await admin.createTopic({ topic: 'orders', assignment: [[0]] });
    expect([first, second].map((each) => each.partitions('orders').length)).toEqual([0, 1]);
  }));

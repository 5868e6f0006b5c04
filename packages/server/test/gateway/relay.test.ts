/** The relays of three simulated brokers. Broker 1 alone has "orders". */
import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import {
  METADATA_VERSION,
  INTER_BROKER_SERVICE_FEATURE_LEVEL,
} from '@relevo/controller/cluster/features';
import type { Caller } from '@relevo/services/core/caller';
import { SIMULATED_CLUSTER_SECRET, SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import type { BrokerParts } from '#compiled/node-types';
import { expect, test } from 'vitest';
import { outcomeOf } from './plain-world.ts';

const ALICE: Caller = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: 'a:1',
  clientId: 'alice',
  protocol: 'test',
};
const OLD = {
  features: new Map([[METADATA_VERSION, { min: 0, max: INTER_BROKER_SERVICE_FEATURE_LEVEL - 1 }]]),
};

class Relays {
  readonly world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
  readonly parts: BrokerParts[] = [];
  /** Brokers that refuse everything, and brokers of the version before. */
  readonly refusing = new Set<number>();
  readonly old = new Set<number>();
  readonly cluster = new SimulatedCluster(this.world, {
    secrets: () => [SIMULATED_CLUSTER_SECRET],
    settings: () => ({ 'min.insync.replicas': '1' }),
    components: (id, _, parts) => ((this.parts[id] = parts), []),
    startOptions: (id) => ({
      authorizer: {
        allows: () => !this.refusing.has(id),
      },
      ...(this.old.has(id) && OLD),
    }),
  });

  run(scenario: () => Promise<void>): Promise<void> {
    return this.world.run(async () => {
      this.cluster.bootAll();
      const client = await bootSimulatedClient(this.world, 'client', this.cluster.addresses);
      await client.admin.createTopic({ topic: 'orders', assignment: [[1]] });
      await client.close();
      await scenario();
    });
  }

  level(): number | undefined {
    return this.parts[0]?.image().features.get(METADATA_VERSION);
  }

  send(broker: number, value: string): Promise<string> {
    const request = { topic: 'orders', records: [{ value: utf8Encode(value) }] };
    return outcomeOf(defined(this.parts[broker], 'a broker').relay.send(ALICE, request));
  }

  /** The values as they come, then the code of an error. */
  read(broker: number): string[] {
    const got: string[] = [];
    defined(this.parts[broker], 'a broker').relay.consume(
      ALICE,
      { topic: 'orders', from: 'earliest' },
      {
        records: (records) =>
          got.push(...records.map(({ value }) => utf8Decode(value ?? new Uint8Array(0)))) > 0,
        end: (error) => got.push(error?.code ?? 'end'),
      },
    );
    return got;
  }
}

test('only the broker that a caller is connected to decides, also for a consumer that is open', () => {
  const relays = new Relays();
  const { world, refusing } = relays;
  return relays.run(async () => {
    await world.until(
      'the level is reached',
      () => relays.level() >= INTER_BROKER_SERVICE_FEATURE_LEVEL,
      30_000,
    );
    const [remote, local] = [relays.read(0), relays.read(1)];
    expect(await relays.send(1, 'a')).toBe('acknowledged');
    await world.until('both have read', () => remote.length + local.length === 2, 1_000);
    refusing.add(1).add(2);
    expect(await relays.send(0, 'b')).toBe('acknowledged');
    expect(await relays.send(2, 'c')).toMatch(/^TOPIC_AUTHORIZATION_FAILED/);
    const [late, refused] = [relays.read(0), relays.read(2)];
    await world.sleep(1_000);
    expect({ remote, late, local, refused }).toEqual({
      remote: ['a', 'b'],
      late: ['a', 'b'],
      local: ['a', 'TOPIC_AUTHORIZATION_FAILED'],
      refused: ['TOPIC_AUTHORIZATION_FAILED'],
    });
  });
});

test('records are written and read once while the cluster changes to the cluster service', () => {
  const relays = new Relays();
  const { world, cluster } = relays;
  for (const id of cluster.ids) relays.old.add(id);
  const upgrade = async (id: number): Promise<void> => {
    await cluster.stop(id);
    relays.old.delete(id);
    cluster.boot(id);
    await world.until(
      'it is ready',
      () => cluster.node(id) !== undefined && cluster.node(id)?.unready() === undefined,
      30_000,
    );
  };
  return relays.run(async () => {
    await upgrade(0);
    await upgrade(1);
    // Below the level, the leader is asked like any client asks it.
    relays.refusing.add(1);
    expect(await relays.send(0, 'refused')).toMatch(/^TOPIC_AUTHORIZATION_FAILED/);
    relays.refusing.clear();
    const got = relays.read(0);
    const sent: string[] = [];
    const send = async (): Promise<void> => {
      const value = String(sent.length);
      sent.push(value);
      expect(await relays.send(0, value)).toBe('acknowledged');
      await world.sleep(20);
    };
    while (sent.length < 20) await send();
    expect(relays.level()).toBe(INTER_BROKER_SERVICE_FEATURE_LEVEL - 1);
    const last = upgrade(2);
    while (relays.level() < INTER_BROKER_SERVICE_FEATURE_LEVEL && sent.length < 2_000) await send();
    await last;
    await send();
    relays.refusing.add(1);
    await send();
    await world.until('all is read', () => got.length >= sent.length, 1_000);
    expect(got).toEqual(sent);
  });
});

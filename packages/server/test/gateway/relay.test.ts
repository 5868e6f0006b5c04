/** The relays of three simulated brokers. Broker 1 alone has "orders". */
import { defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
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

class Relays {
  readonly world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
  readonly parts: BrokerParts[] = [];
  /** Brokers that refuse everything. */
  readonly refusing = new Set<number>();
  readonly cluster = new SimulatedCluster(this.world, {
    secrets: () => [SIMULATED_CLUSTER_SECRET],
    settings: () => ({ 'min.insync.replicas': '1' }),
    components: (id, _, parts) => ((this.parts[id] = parts), []),
    startOptions: (id) => ({
      authorizer: {
        allows: () => !this.refusing.has(id),
      },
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

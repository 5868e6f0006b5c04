import { brokerId } from '@relevo/base/ids';
import type { InjectableIoPorts, ConnectionProbeResult } from '@relevo/base/ports';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { VoterDnsStartupCheck } from '#compiled/metadata/voter-dns-startup-check';

const VOTERS = [1, 2, 3].map((id) => ({ id: brokerId(id), address: `broker-${id}:9093` }));

/**
 * The outcome after two minutes, if `answer` decides the result of probes by name and time in ms.
 */
async function told(answer: (name: string, nowMs: number) => ConnectionProbeResult): Promise<{
  reasons: string[];
  atMs: number;
  probes: number;
}> {
  const world = new SimulationWorld({ seed: 1, limitMs: 200_000 });
  const result = { reasons: [] as string[], atMs: 0, probes: 0 };
  await world.run(async () => {
    let ports: InjectableIoPorts | undefined;
    world.process('node').boot((given) => (ports = given));
    await world.until('the node is up', () => ports !== undefined, 100);
    if (ports === undefined) return;
    const { clock, timers, logger } = ports;
    const startMs = clock.monotonicMs();
    const nowMs = (): number => clock.monotonicMs() - startMs;
    const probe = (address: string): Promise<ConnectionProbeResult> => {
      result.probes++;
      return Promise.resolve(answer(address, nowMs()));
    };
    const names = new VoterDnsStartupCheck(
      { clock, timers, logger, transport: { probe } },
      {
        voters: () => VOTERS,
        timeoutMs: 60_000,
        onUnknown: (reason) => {
          result.reasons.push(reason);
          result.atMs = nowMs();
        },
      },
    );
    names.start();
    await world.sleep(120_000);
    names.close();
  });
  return result;
}

test('if a majority of the names stays unknown, that is reported once after the timeout, with the names', async () => {
  const { reasons, atMs } = await told((address) =>
    address === 'broker-1:9093' ? 'refused' : 'unknown',
  );
  expect(reasons).toEqual([
    'cannot find a majority of the quorum: the host names of 2@broker-2:9093, 3@broker-3:9093 could not be ' +
      'resolved here for 60000 ms; set controller.quorum.voters to names or addresses that every node can ' +
      'resolve, and check that those nodes are running',
  ]);
  expect(atMs).toBeGreaterThanOrEqual(60_000);
  expect(atMs).toBeLessThan(62_000);
});

test.each<ConnectionProbeResult>(['accepted', 'refused', 'silent'])(
  'if a majority is known (%s), there is no retry',
  async (known) => {
    const result = await told((address) => (address === 'broker-3:9093' ? 'unknown' : known));
    expect(result).toEqual({ reasons: [], atMs: 0, probes: 3 });
  },
);

test('names that appear before the timeout are waited for', async () => {
  const { reasons, probes } = await told((address, nowMs) =>
    nowMs >= Number(address.charAt(7)) * 20_000 ? 'refused' : 'unknown',
  );
  expect(reasons).toEqual([]);
  expect(probes).toBeGreaterThan(100);
});

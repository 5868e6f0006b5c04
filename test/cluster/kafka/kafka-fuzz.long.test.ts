/** Nonsense on the Kafka listener harms nobody but its sender. `npm run suite -- stress --only fuzz-kafka` sends more. */
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { createIoPorts } from '@relevo/runtime/ports';
import { expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { firstSeed } from '../../lib/history-seeds.ts';
import { FUZZ_KAFKA_BARS, fuzzKafka } from '../../faults/stress/kafka-fuzz.ts';

const REQUESTS = 25_000;
const COLLECT = join(import.meta.dirname, '../../faults/stress/collect-on-signal.cjs');

test('a broker survives 25,000 strange requests, and others notice nothing', async () => {
  const cluster = await TestCluster.start({
    brokers: 1,
    settings: { 'default.replication.factor': 1, 'min.insync.replicas': 1 },
    nodeArguments: () => ['--require', COLLECT],
  });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  const ports = createIoPorts({ logger: { level: 'silent' } });
  const figures = await fuzzKafka(cluster, relevo, {
    requests: REQUESTS,
    seed: String(firstSeed()),
    ports,
    collectGarbage: () => cluster.broker(1).signal('SIGUSR2'),
  });
  console.log(figures);
  for (const [figure, bar] of Object.entries(FUZZ_KAFKA_BARS)) {
    expect(figures[figure], figure).toBeLessThanOrEqual(bar);
  }
  await relevo.close();
  await cluster.destroy();
}, 600_000);

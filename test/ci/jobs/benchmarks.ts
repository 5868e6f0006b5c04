/** Beyond the hour: each benchmark runs just long enough to show that it works, so a job is about its programs. */
import type { Job } from '../job.ts';
import { BROKERS, job } from './rows.ts';

const SHARED = 'test/bench/{main,benchmarks,comparison,programs,systems,kafka}.ts';

/** `runs`: each is the name of a benchmark, perhaps with options. */
function benchmarks(
  name: string,
  cost: readonly [number, Job['cores']],
  runs: readonly string[],
  { about = [], needs = [] }: Partial<Job>,
): Job {
  const names = new Set(runs.map((each) => each.split(' ')[0]));
  const command = runs.map((each) => `npm run bench -- ${each} --quick`).join(' && ');
  return job(`bench-${name}`, cost, command, {
    about: [SHARED, `test/bench/{${[...names].join()}}`, ...about],
    needs,
    covers: [...BROKERS, 'test/bench'],
  });
}

export const BENCHMARKS: readonly Job[] = [
  benchmarks(
    'log',
    [185, 0.9],
    ['throughput', 'scale', 'compaction', 'recovery', 'sdk', 'archive', 'testing', 'chart'],
    { about: ['test/bench/{baseline,disk,slow-store,small-records}'], needs: ['java'] },
  ),
  benchmarks(
    'features',
    [180, 0.9],
    ['groups', 'delays', 'record-ids', 'schemas', 'http', 'mqtt', 'queue-peers', 'connectors'],
    { about: ['test/bench/queues/'], needs: ['java', 'micromamba', 'postgresql'] },
  ),
  benchmarks('interfaces', [60, 1.5], ['features'], {}),
  benchmarks('streams', [75, 0.8], ['streams', 'streams-state', 'streams-merge'], {
    needs: ['java'],
  }),
  benchmarks('failover', [60, 1.5], ['failover'], {}),
  benchmarks('everyday', [80, 1], ['everyday --systems relevo,os,nats,nats-sync --clusters 2'], {
    about: ['test/bench/peers/{cost,stage,relevo-system}.ts', 'test/lib/servers/nats.ts'],
    needs: ['go'],
  }),
  benchmarks('wide', [35, 0.8], ['wide'], { needs: ['python'] }),
  benchmarks('overload', [200, 'all'], ['overload'], {
    about: ['packages/services/src/core/{overloads,adaptive-produce}'],
    needs: ['python'],
  }),
  benchmarks('kafka', [150, 1], ['peers', 'peers --tls', 'mirror'], {
    about: ['test/bench/{java/,committers,other-commit}'],
    needs: ['java', 'python'],
  }),
];

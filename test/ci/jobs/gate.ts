/** The gate: what must pass before a merge. Its seeds are fixed. */
import type { Job } from '../job.ts';
import {
  ALL,
  BROKERS,
  ENGINE_AND_PORTS,
  RECORDINGS,
  WITH_CONSOLE,
  job,
  simulate,
  tests,
} from './rows.ts';

export const GATE: readonly Job[] = [
  job('types-and-lint', [150, 'spare'], 'npm run check -- types lint dead generated', {
    covers: ALL,
  }),
  job('format', [10, 'spare'], 'npm run check -- format', { covers: ALL }),
  // These three leave cores idle, so they come first, while the spare jobs can use them.
  tests('stored-data', [295, 0.7], 'operations test/cluster/upgrades/', {
    covers: [...BROKERS, ...RECORDINGS],
    guardsData: true,
  }),
  job('smoke', [30, 1], 'bash .ci/smoke', {
    covers: [...WITH_CONSOLE, '.ci'],
    occupies: ENGINE_AND_PORTS,
  }),
  tests('kafka-answers', [60, 1.1], 'interop test/interop/differential/'),
  tests('test', [125, 1.5], 'unit,features', {
    command: 'npm test --',
    covers: WITH_CONSOLE,
  }),
  tests('integration', [295, 2], 'integration', { covers: ALL }),
  tests(
    'simulations',
    [85, 2],
    [
      'simulations packages/{client/,controller,coordination,log,node,raft,replicas,replication,streams}',
      'packages/simulation/test/{replication,membership,clients,queues,work,transactions,operations}',
      'packages/simulation/test/{schemas,security,checkers,tools,world}',
    ],
    { covers: RECORDINGS },
  ),
  simulate('drills', [40, 'spare'], '--scenario drills --seeds 50'),
  simulate('swarm', [60, 'spare'], '--scenario swarm --seeds 10'),
];

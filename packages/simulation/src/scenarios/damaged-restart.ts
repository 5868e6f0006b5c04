/**
 * The whole cluster loses power, is killed, or stops one broker after the other. One replica of
 * each partition comes back damaged. Whatever the order in which brokers register, a healthy
 * replica leads, the damaged one is copied again, and no acknowledged record is lost.
 */
import type { Scenario } from '../cluster/run.ts';
import { Prng } from '../world/prng.ts';
import { drawFailoverScenarioPlan } from './failover-plan.ts';
import type { PlannedFailoverFault } from './failover-plan.ts';
import { leaderFailoverScenario } from './failover.ts';

export const damagedRestartScenario: Scenario = (seed, options) => {
  const prng = new Prng(seed).split('plan');
  const round = (): PlannedFailoverFault[] => [
    {
      kind: prng.pick(['damagedRestart', 'damagedRestart', 'stoppedRestart']),
      trigger: 'time',
      afterMs: prng.between(300, 2_000),
      lastsMs: prng.pick([0, 100, 2_000]),
    },
  ];
  const rounds = Array.from({ length: prng.integer(1, 2) }, round);
  return leaderFailoverScenario(seed, {
    ...options,
    plan: { ...drawFailoverScenarioPlan(prng), rounds },
  });
};

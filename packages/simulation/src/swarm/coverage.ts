/** What many seeds of the profile `mixed` must reach. */
import { PROFILES } from './profiles.ts';
import {
  BALANCER_STEPS,
  LAYOUTS,
  MOVE_STEPS,
  STORE_FAULTS,
  TRIGGERS,
  VOTER_CHANGES,
  categoryOf,
  describeLayout,
} from './swarm-plan.ts';

export const EXPECTED_COVERAGE: readonly string[] = [
  ...[
    ...PROFILES.mixed.kinds,
    ...STORE_FAULTS,
    ...VOTER_CHANGES,
    ...MOVE_STEPS,
    ...BALANCER_STEPS,
  ].map((kind) => `${categoryOf(kind)}: ${kind}`),
  'checked: removals of replicas',
  'kills and power cuts: with tails',
  'archive: remote records read',
  'archive: points checked',
  'archive: restored topics checked',
  'archive: clusters restored',
  'moves cancelled',
  'balancer: auto',
  'broker decommissioned: live',
  'broker decommissioned: dead',
  'dead broker: given up',
  'fault: uncleanElection',
  'unclean election: committed records are lost',
  'lost with acks=leader',
  'lost with acks=all',
  ...TRIGGERS.map((trigger) => `trigger: ${trigger}`),
  ...Object.keys(PROFILES.mixed.workloads).map((workload) => `workload: ${workload}`),
  ...LAYOUTS.map((layout) => `cluster: ${describeLayout(layout)}`),
  ...[1, 2, 3, 4, 5].map((replicas) => `replication factor: ${replicas}`),
];

/** The options of `npm run suite -- kubernetes`, which README.md explains. */
import { parseArgs } from 'node:util';

/** In the order in which they run. Those up to `reinstall` share one release. */
export const SCENARIO_NAMES = [
  'install',
  'changed-setting',
  'console',
  'deleted-pod',
  'killed-container',
  'dead-node',
  'scale-and-lost-zone',
  'typo',
  'unschedulable-pod',
  'reinstall',
  'affinity',
  'outside-and-workers',
  'restore',
  'upgrade',
  'first-release',
  'tls',
] as const;
export type ScenarioName = (typeof SCENARIO_NAMES)[number];

export interface Options {
  readonly scenarios: readonly ScenarioName[];
  readonly restarts: number;
  readonly dnsTtlSeconds: number;
  readonly keepsCluster: boolean;
}

export function readOptions(): Options {
  const { values } = parseArgs({
    options: {
      only: { type: 'string' },
      restarts: { type: 'string', default: '0' },
      'dns-ttl': { type: 'string', default: '5' },
      keep: { type: 'boolean', default: false },
    },
  });
  for (const name of ['restarts', 'dns-ttl'] as const)
    if (!/^\d+$/.test(values[name])) throw new Error(`--${name} must be a whole number`);
  const restarts = Number(values.restarts);
  const chosen = values.only?.split(',').map(scenarioNamed) ?? (restarts > 0 ? [] : SCENARIO_NAMES);
  return {
    scenarios: SCENARIO_NAMES.filter((name) => chosen.includes(name)),
    restarts,
    dnsTtlSeconds: Number(values['dns-ttl']),
    keepsCluster: values.keep,
  };
}

function scenarioNamed(name: string): ScenarioName {
  const found = SCENARIO_NAMES.find((known) => known === name);
  if (found === undefined)
    throw new Error(`unknown scenario ${name}; use: ${SCENARIO_NAMES.join(', ')}`);
  return found;
}

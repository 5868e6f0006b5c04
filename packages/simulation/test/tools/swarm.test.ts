import { existsSync, readFileSync } from 'node:fs';
import { runScenario } from '#compiled/scenarios';
import { drawSwarmPlan } from '#compiled/swarm/draw-plan';
import { SWARM_PROFILES } from '#compiled/swarm/profiles';
import {
  SWARM_FAULT_TRIGGERS,
  describeSwarmPlan,
  plansWithFewerNodes,
} from '#compiled/swarm/swarm-plan';
import type { SwarmPlan } from '#compiled/swarm/swarm-plan';
import { expect, test } from 'vitest';

const PLAN: SwarmPlan = {
  ...drawSwarmPlan(1),
  nodes: 5,
  brokers: 3,
  voters: 3,
  durationMs: 500,
  settings: {},
  workloads: ['sdk', 'probes'],
  topics: [{ partitions: 1, config: {} }],
  steps: [
    { kind: 'powerCutAll', atMs: 300, lastsMs: 50, node: 0, seed: 1 },
    { kind: 'kill', atMs: 300, lastsMs: 50, node: 0, trigger: 'registration', seed: 2 },
  ],
};

test('plans are plain data, and 500 of them have every kind of step', () => {
  const plans = Array.from({ length: 500 }, (_, seed) => drawSwarmPlan(seed));
  expect(JSON.parse(JSON.stringify(plans))).toEqual(plans);
  const text = plans.flatMap(describeSwarmPlan).join('\n');
  expect(
    [...SWARM_PROFILES.mixed.kinds, ...SWARM_FAULT_TRIGGERS].filter((name) => !text.includes(name)),
  ).toEqual([]);
});

test('a plan is carried out, and the same way each time', async () => {
  const figures = await runScenario('swarm', 1, { swarmPlan: PLAN });
  expect(figures.coverage).toMatchObject({ 'fault: powerCutAll': 1, 'trigger: registration': 1 });
  expect(figures.coverage?.['checked: committed batches']).toBeGreaterThan(0);
  expect(await runScenario('swarm', 1, { swarmPlan: PLAN })).toEqual(figures);
});

test('a plan still runs on fewer nodes, and without topics', async () => {
  const [swarmPlan] = plansWithFewerNodes({ ...PLAN, topics: [] });
  expect((await runScenario('swarm', 1, { swarmPlan })).acknowledged).toBe(0);
});

test('the checkers notice a record that is committed before it is on disk', async () => {
  const swarmPlan = { ...PLAN, settings: { 'flush.mode': 'os' } };
  await expect(runScenario('swarm', 1, { swarmPlan })).rejects.toThrow(/P3: .* lacks that on disk/);
});

test('the table of checkers has every invariant', () => {
  const page = new URL('../../src/checkers/README.md', import.meta.url);
  const rows = [...readFileSync(page, 'utf8').matchAll(/^\| ([^|]+)\| `([^`]+)`/gm)];
  const listed = rows.flatMap(([, codes = '']) => codes.split(/\W+/));
  const invariants = readFileSync(
    new URL('../../../../docs/internals/invariants.md', import.meta.url),
    'utf8',
  );
  const codes = invariants.match(/(?<=^\| )[A-Z]\d+/gm);
  expect(codes?.filter((code) => !listed.includes(code))).toEqual([]);
  expect(rows.filter(([, , file = '']) => !existsSync(new URL(file, page)))).toEqual([]);
});

import { SimulationCoverageTotals, SimulationRunCoverage } from '#compiled/tools/coverage';
import { runSimulationJob, runTwiceToCheckDeterminism } from '#compiled/tools/job';
import type { SimulationJob } from '#compiled/tools/job';
import { scenarioPlannerOf } from '#compiled/tools/planners';
import {
  simulationFailureSignatureOf,
  shrinkCandidatesForList,
  shrinkPlan,
} from '#compiled/tools/shrink';
import { SimulationTranscript } from '#compiled/tools/transcript';
import { describe, expect, test } from 'vitest';

describe('shrinking', () => {
  const steps = Array.from({ length: 40 }, (_, at) => at);
  const fails = (plan: number[]): Promise<boolean> =>
    Promise.resolve(plan.includes(7) && plan.includes(31));

  test('keeps only the steps that the failure needs', async () => {
    expect(await shrinkPlan(steps, shrinkCandidatesForList, fails)).toMatchObject({
      plan: [7, 31],
      isMinimal: true,
    });
  });

  test('stops at its limit with a plan that still fails', async () => {
    const { plan, ...rest } = await shrinkPlan(steps, shrinkCandidatesForList, fails, 6);
    expect(rest).toEqual({ runs: 6, isMinimal: false });
    expect(await fails(plan)).toBe(true);
  });

  test.each([
    ['2 anomalies:\n  lost-write: p0-1\n  duplicate: p0-2', 'lost-write'],
    ['P6: broker 1 lacks offset 4', 'P6'],
    [
      'timed out after 50 ms waiting for: a leader. isr 0,1',
      'timed out after N ms waiting for: a leader',
    ],
  ])('names the checker of %j', (text, checker) => {
    expect(simulationFailureSignatureOf(`seed 3, at 12.500 ms: ${text}`)).toBe(checker);
  });

  test('starts from a plan that gives the run of its seed, also as JSON', async () => {
    const job: SimulationJob = { scenario: 'failover', seed: 3 };
    const plan: unknown = JSON.parse(
      JSON.stringify(scenarioPlannerOf('failover').draw(3, undefined)),
    );
    const { figures } = await runSimulationJob(job);
    expect(figures).toBeDefined();
    expect((await runSimulationJob({ ...job, plan })).figures).toEqual(figures);
  });
});

describe('a job', () => {
  const job: SimulationJob = { scenario: 'drills', profile: 'stale-fetch', seed: 1 };

  test('gives transcript and coverage without changing the run', async () => {
    const { figures, transcript } = await runSimulationJob({
      ...job,
      transcript: 'short',
      hasCoverage: true,
    });
    expect(transcript.join('\n')).toMatch(
      /ack +offset[^]*cut +broker-1 → broker-0, [^]*leader elected/,
    );
    expect(figures?.coverage?.['error code: FENCED_LEADER_EPOCH']).toBeGreaterThan(1);
    expect(figures?.coverage?.['transition: broker removed']).toBe(0);
    expect((await runSimulationJob(job)).figures?.fingerprint).toBe(figures?.fingerprint);
  });

  test('fails if its second run differs', async () => {
    let seed = 0;
    const { failure } = await runTwiceToCheckDeterminism(job, (each) =>
      runSimulationJob({ ...each, seed: ++seed }),
    );
    expect(failure?.message).toContain('two runs of the same seed differ');
  });
});

test('a short transcript folds acknowledgements and leaves routine lines out', () => {
  const transcript = new SimulationTranscript(false);
  for (const [timeMs, kind] of ['ack', 'info', 'ack', 'kill'].entries()) {
    transcript.add({ timeMs, kind, target: 'a', text: `line ${timeMs}` });
  }
  expect(transcript.lines().map((line) => line.replaceAll(/ +/g, ' '))).toEqual([
    ' 2.0 ms a ack line 2 (and 1 before)',
    ' 3.0 ms a kill line 3',
  ]);
});

test('coverage lists what no run has reached', () => {
  const run = new SimulationRunCoverage();
  run.received({ topics: [{ partitions: [{ errorCode: 1 }, { error: 1 }] }] });
  const coverage = new SimulationCoverageTotals();
  coverage.add(run.counts());
  coverage.add(new SimulationRunCoverage().counts());
  const [reached, never] = coverage.lines().join('\n').split('never reached');
  expect(reached).toMatch(/1 +2 +error code: OFFSET_OUT_OF_RANGE/);
  expect(never).toContain('CORRUPT_MESSAGE');
  expect(never).not.toContain('OFFSET_OUT_OF_RANGE');
});

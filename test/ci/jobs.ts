/**
 * Every check of the repository. `job.ts` explains the columns, and `jobs/rows.ts` has the kinds of
 * rows. `test/rules/jobs.test.ts` fails if a test file, a profile, a mutation, a chaos mode or a
 * benchmark is in no job.
 *
 * `.ci/run JOB` prints the seconds and cores for a row; these are for two cores of a Xeon, beside
 * other jobs, and without installations. A job that was split or made smaller has its share of the
 * measured time.
 */
import type { Job } from './job.ts';
import { APPLICATIONS } from './jobs/applications.ts';
import { BENCHMARKS } from './jobs/benchmarks.ts';
import { CONNECTORS } from './jobs/connectors.ts';
import { DATA, DATA_VARIANTS } from './jobs/data.ts';
import { DELIVERY } from './jobs/delivery.ts';
import { GATE } from './jobs/gate.ts';
import { HOUR } from './jobs/hour.ts';
import { OPERATIONS } from './jobs/operations.ts';
import { PROTOCOLS } from './jobs/protocols.ts';
import { SIMULATOR_ITSELF } from './jobs/simulator.ts';

/** Of the jobs that have never run, the earlier ones here start first. */
export const JOBS: readonly Job[] = [
  ...GATE.map((row) => ({ ...row, inGate: true, inHour: true })),
  ...HOUR.map((row) => ({ ...row, inHour: true })),
  ...DATA,
  ...OPERATIONS,
  ...DATA_VARIANTS,
  ...APPLICATIONS,
  ...PROTOCOLS,
  ...CONNECTORS,
  ...DELIVERY,
  ...BENCHMARKS,
  ...SIMULATOR_ITSELF,
];

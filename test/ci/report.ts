/** What a job's log and vitest's report say: how many tests have passed, and what was left out. */
import { existsSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';

/** The tests that may be skipped, by their full names, with the reason. */
const ALLOWED_SKIPS: Readonly<Record<string, string>> = {
  'a directory without write permission is DENIED':
    'Root may write everywhere. The test runs for any other user.',
};

export interface Counts {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  /** Skipped tests without a reason above, and the lines in which a program says that it has left something out. */
  readonly leftOut: readonly string[];
  /** The lines of its log that start with `NOTE:`. They are shown although it has passed. */
  readonly notes: readonly string[];
}

interface VitestReport {
  readonly testResults: readonly {
    readonly name: string;
    readonly assertionResults: readonly { readonly status: string; readonly fullName: string }[];
  }[];
}

/** A job without a `report` counts as one test. */
export function countsOf(
  hasSucceeded: boolean,
  { log, report }: { log: string; report: string | undefined },
): Counts {
  const output = readFileSync(log, 'utf8');
  const announced = output.match(/^.*\bSKIPPED\b.*/gm) ?? [];
  const tests =
    report === undefined
      ? [{ status: hasSucceeded ? 'passed' : 'failed', fullName: '', file: '' }]
      : testsIn(report);
  const passed = tests.filter(({ status }) => status === 'passed').length;
  const failed = tests.filter(({ status }) => status === 'failed').length;
  const skipped = tests.filter(({ status }) => status !== 'passed' && status !== 'failed');
  const unexpected = skipped
    .filter(({ fullName }) => !Object.keys(ALLOWED_SKIPS).some((name) => fullName.endsWith(name)))
    .map(({ file, fullName }) => `${file}: ${fullName}`);
  return {
    passed,
    // A crash, or a run without any test, has no failed test to show.
    failed: hasSucceeded && tests.length > 0 ? failed : Math.max(failed, 1),
    skipped: skipped.length,
    leftOut: [...announced, ...unexpected],
    notes: output.match(/^NOTE: .*/gm) ?? [],
  };
}

function testsIn(report: string): { status: string; fullName: string; file: string }[] {
  if (!existsSync(report)) return [];
  const { testResults }: VitestReport = JSON.parse(readFileSync(report, 'utf8'));
  return testResults.flatMap(({ name, assertionResults }) =>
    assertionResults.map(({ status, fullName }) => ({ status, fullName, file: basename(name) })),
  );
}

/** The results of the doctor, and how they are printed. */
import type { TerminalStyle } from '../style.ts';
import { formatCountWithNoun } from '../units.ts';

export type DoctorFindingStatus = 'ok' | 'warn' | 'fail';

/** The names of the checks, also used in JSON. */
export type DoctorCheckName =
  | 'resolve'
  | 'connect'
  | 'service'
  | 'cluster-id'
  | 'advertised'
  | 'advertised-name'
  | 'brokers'
  | 'version'
  | 'clock'
  | 'round-trip'
  | 'quorum'
  | 'controller'
  | 'partitions'
  | 'copies'
  | 'load'
  | 'zones'
  | 'moves'
  | 'deleted-topics'
  | 'expiry'
  | 'schedules'
  | 'readers'
  | 'abandoned'
  | 'archive'
  | 'mirrors'
  | 'listeners'
  | 'files'
  | 'certificates'
  | 'rights'
  | 'secret';

export interface DoctorFinding {
  readonly check: DoctorCheckName;
  readonly status: DoctorFindingStatus;
  /** What was checked: an address, a broker, the cluster. */
  readonly subject: string;
  /** What the check has observed, as text for the user. */
  readonly found: string;
  /** What to change; null if there is nothing to do. */
  readonly change: string | null;
}

/** What is wrong, and what to change. */
export interface ProblemAndFix {
  readonly found: string;
  readonly change: string;
}

export const okFinding = (
  check: DoctorCheckName,
  subject: string,
  found: string,
): DoctorFinding => ({
  check,
  status: 'ok',
  subject,
  found,
  change: null,
});

export const problemFinding = (
  status: 'warn' | 'fail',
  check: DoctorCheckName,
  subject: string,
  { found, change }: ProblemAndFix,
): DoctorFinding => ({ check, status, subject, found, change });

export const overallFindingStatus = (findings: readonly DoctorFinding[]): DoctorFindingStatus => {
  if (findings.some(({ status }) => status === 'fail')) return 'fail';
  return findings.some(({ status }) => status === 'warn') ? 'warn' : 'ok';
};

const SHOWN: Readonly<Record<DoctorFindingStatus, string>> = {
  ok: 'ok',
  warn: 'warn',
  fail: 'FAIL',
};

export function doctorFindingsText(
  findings: readonly DoctorFinding[],
  style: TerminalStyle,
): string {
  const width = Math.max(...findings.map(({ check }) => check.length));
  const lines = findings.map(({ check, status, subject, found, change }) => {
    const colour = { ok: style.green, warn: style.yellow, fail: style.red }[status];
    const head = `${colour(SHOWN[status].padEnd(4))}  ${check.padEnd(width)}  ${subject}: ${found}`;
    return change === null ? head : `${head}\n${' '.repeat(6)}-> ${change}`;
  });
  return [...lines, '', verdictLine(findings)].join('\n');
}

function verdictLine(findings: readonly DoctorFinding[]): string {
  const number = (wanted: DoctorFindingStatus): number =>
    findings.filter(({ status }) => status === wanted).length;
  const warnings = formatCountWithNoun(number('warn'), 'warning');
  switch (overallFindingStatus(findings)) {
    case 'fail':
      return `FAIL: ${formatCountWithNoun(number('fail'), 'failure')} and ${warnings} in ${formatCountWithNoun(findings.length, 'check')}`;
    case 'warn':
      return `ok with ${warnings}: clients on this machine can use the cluster`;
    case 'ok':
      return `ok: ${formatCountWithNoun(findings.length, 'check')}, clients on this machine can use the cluster`;
  }
}

/** Measures what simulation runs have exercised: the scenarios' own counters, error codes and logged state changes. */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { LogLine } from '../world/simulation-world.ts';

/** The broker log messages that count as state changes for coverage. A test checks that they all still exist. */
export const COVERAGE_TRACKED_LOG_MESSAGES: readonly string[] = [
  'became the active controller',
  'no longer the active controller',
  'members of the quorum changed',
  'snapshot of the metadata log taken',
  'snapshot of the metadata log installed',
  'the disk hangs: handing over leadership of the quorum',
  'broker registered',
  'broker fenced',
  'broker unfenced',
  'broker is shutting down',
  'broker removed',
  'topic created',
  'topic deleted',
  'topic settings changed',
  'leader elected',
  'no leader can be elected',
  'leadership returned to the preferred replica',
  'unclean leader election: acknowledged records may have been lost',
  'another in-sync replica has more records and takes over',
  'in-sync set shrunk',
  'in-sync set grown',
  'truncated to follow the leader',
  'removed an incomplete write at the end of a log',
  'a partition directory was set aside',
  'repaired a damaged segment',
  'repaired a damaged file of the quorum',
  'could not repair a damaged log: it must be copied again',
  'deleted old segments',
  'emptied a log',
];

/** Counts how often each error code and each logged state change occurs in one run. */
export class SimulationRunCoverage {
  readonly #counts = new Map<string, number>([
    ...Object.keys(ERROR_CODE_TABLE)
      .filter((code) => code !== 'NONE')
      .map((code) => [`error code: ${code}`, 0] as const),
    ...COVERAGE_TRACKED_LOG_MESSAGES.map((event) => [`transition: ${event}`, 0] as const),
  ]);

  logged({ event }: LogLine): void {
    this.#count(`transition: ${event}`);
  }

  /** Counts the error codes in a decoded gRPC or Kafka message, including those in nested fields. */
  received(message: unknown): void {
    if (typeof message !== 'object' || message === null || ArrayBuffer.isView(message)) return;
    for (const [name, value] of Object.entries(message)) {
      if (typeof value === 'object') this.received(value);
      else if (name === 'code' && typeof value === 'string') this.#count(`error code: ${value}`);
      else if (typeof value === 'number' && value !== 0 && /error(code)?$/i.test(name)) {
        const code = errorCodeFromWireNumber(value);
        if (ERROR_CODE_TABLE[code].number === value) this.#count(`error code: ${code}`);
      }
    }
  }

  counts(): Record<string, number> {
    return Object.fromEntries(this.#counts);
  }

  #count(name: string): void {
    const before = this.#counts.get(name);
    if (before !== undefined) this.#counts.set(name, before + 1);
  }
}

/** Sums the coverage counters of many runs. A counter at 0 marks a case that is possible but was never reached. */
export class SimulationCoverageTotals {
  readonly #all = new Map<string, { runs: number; times: number }>();

  add(counts: Readonly<Record<string, number>>): void {
    for (const [name, times] of Object.entries(counts)) {
      const entry = this.#all.getOrInsertComputed(name, () => ({ runs: 0, times: 0 }));
      entry.times += times;
      if (times > 0) entry.runs++;
    }
  }

  lines(): string[] {
    const sorted = [...this.#all].sort(([a], [b]) => (a < b ? -1 : 1));
    const never = sorted.filter(([, { runs }]) => runs === 0);
    return [
      '   runs     times  reached',
      ...sorted
        .filter(([, { runs }]) => runs > 0)
        .map(
          ([name, { runs, times }]) =>
            `${String(runs).padStart(7)} ${String(times).padStart(9)}  ${name}`,
        ),
      '',
      `never reached: ${never.length} of ${sorted.length}`,
      ...never.map(([name]) => `  ${name}`),
    ];
  }
}

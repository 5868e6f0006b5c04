/** What a row of the table of jobs says. */

export interface Job {
  readonly name: string;
  /** For bash, in the root folder. `$FRESH_SEED` is another number in each run. */
  readonly command: string;
  /** Set if the command runs vitest, and takes its options. */
  readonly tests?: TestSelection;
  /** The measured time, with everything installed. */
  readonly seconds: number;
  /**
   * The cores that it keeps busy on average. Jobs run side by side while their sum fits the machine.
   * `all`: it has limits in real time that other jobs could break. `spare`: no result depends on
   * real time, so it runs at a low priority on the CPU time that the others leave.
   */
  readonly cores: number | 'all' | 'spare';
  /**
   * The files and folders whose change can change its result; `.` stands for all. Its test files,
   * and what these files import or name, count by themselves (`sources.ts`).
   */
  readonly covers: readonly string[];
  /** Names from `needs.ts`. */
  readonly needs?: readonly string[];
  /** Something of which the machine has only one. Jobs that name the same take turns. */
  readonly occupies?: string;
  /** Whether plain `.ci/run` runs it. */
  readonly inGate?: boolean;
  /** The reason, if it takes over five minutes. */
  readonly whyLong?: string;
}

export interface TestSelection {
  /** Projects of vitest.config.ts. */
  readonly projects: readonly string[];
  /** Only files whose path starts with one of these. Empty: all files. */
  readonly prefixes: readonly string[];
}

export interface TestFile {
  /** From the root folder. */
  readonly path: string;
  readonly project: string;
}

export const runsFile = ({ tests }: Job, { path, project }: TestFile): boolean =>
  tests !== undefined &&
  tests.projects.includes(project) &&
  (tests.prefixes.length === 0 || tests.prefixes.some((prefix) => path.startsWith(prefix)));

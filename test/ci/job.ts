/** What a row of the table of jobs says. */

export interface Job {
  readonly name: string;
  /**
   * For bash, in the root folder. `$FRESH_SEED` is another number in each run. `$SINCE` is the
   * commit of `--since`, or else the last release.
   */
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
  /**
   * The prefixes of the paths that it is there to test, chosen by hand. A change to one of them, or
   * to its own test files, makes `--since` select it. A README counts only by its whole path.
   */
  readonly about?: readonly string[];
  /** Whether it is in the set `data`. That makes it about the log, replicas, Raft and the controller. */
  readonly guardsData?: boolean;
  /** Names from `needs.ts`. */
  readonly needs?: readonly string[];
  /** Something of which the machine has only one. Jobs that name the same take turns. */
  readonly occupies?: string;
  /** Whether plain `.ci/run` runs it. */
  readonly inGate?: boolean;
  /** Whether `.ci/run hour` runs it. It then needs no `about`. */
  readonly inHour?: boolean;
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

const CORES_OF_TABLE = 2;

/** The cores that a job takes of the two for which the table has figures. */
export const coresOf = ({ cores }: Job): number =>
  typeof cores === 'number' ? cores : { all: CORES_OF_TABLE, spare: 1 }[cores];

/** How long these jobs take by the table's figures, if they keep both cores busy. */
export const minutesOf = (jobs: readonly Job[]): number =>
  jobs.reduce((sum, job) => sum + job.seconds * coresOf(job), 0) / CORES_OF_TABLE / 60;

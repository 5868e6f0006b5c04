import {
  checkOptionNames,
  invalidArgument,
  checkedArray,
  checkedBoolean,
  checkedChoice,
  checkedString,
} from '@relevo/client/internal';
import type { OptionNames } from '@relevo/client/internal';
import type { RecordInfo } from './api.ts';
import { durationToMs } from './durations.ts';
import type { Duration } from './durations.ts';

export type ErrorPolicy = 'stop' | 'skip' | { readonly deadLetterTopic: string };

/** The record that a processing step failed on. If deserializing it failed, `value` holds the raw bytes. */
export interface FailedRecord extends RecordInfo {
  /** The name of the step's store, or else the step's kind: `read`, `map`, `mapAsync`, `write`, … */
  readonly step: string;
  readonly value: unknown;
  /** The input record's topic. It is unknown after a repartition topic, an aggregation or a timer. */
  readonly topic: string | undefined;
  readonly partition: number | undefined;
  readonly offset: number | undefined;
}

export interface StreamsOptions {
  /** Instances with the same id share the work. It names their group, and begins the names of internal topics. */
  readonly id: string;
  /** What to do with a record that cannot be decoded or written, or that makes a function throw. Default: stop. */
  readonly onError?: ErrorPolicy | ((error: unknown, record: FailedRecord) => ErrorPolicy);
  /** The topics that a function in `onError` can choose from. They are created at the start. */
  readonly deadLetterTopics?: readonly string[];
  /** What to do if records of a topic were deleted before they were read. Default: stop. */
  readonly onExpired?: 'stop' | 'skip';
  /** To run although a failover or restore left the topics inconsistent, set this to the id in the startup error. */
  readonly acceptFork?: string;
  /**
   * Allows a join with a table after more than 256 partitions were repartitioned. An event may then
   * meet an older or newer row than that of its time. Default: false.
   */
  readonly acceptUnorderedJoins?: boolean;
  /** With `memory`, each start reads the whole changelog. Default: disk, or memory where LevelDB cannot be loaded. */
  readonly state?: 'disk' | 'memory';
  /** The folder for local state. Instances can share it. Default: `relevo-state` in the working directory. */
  readonly stateDir?: string;
  /** Results become visible this often, 1 ms to 1 h. Default: 100 ms. */
  readonly commitInterval?: Duration;
  /** How long one commit may take, 100 ms to 15 m. Default: 10 s. */
  readonly transactionTimeout?: Duration;
  /** After this long without records, a partition's event time advances with the clock. False: never. Default: 10 s. */
  readonly idle?: Duration | false;
  /**
   * How late records are detected. `plain`: a record is late if an earlier record of its partition
   * has a timestamp that closes its window. With `idle: false`, every replay then gives the same
   * result. `lenient`: a few timestamps that jump ahead close no windows, but a replay may accept a
   * record that was late in the live run. Default: lenient.
   */
  readonly lateness?: 'lenient' | 'plain';
  /**
   * A timestamp more than this far in the future does not advance event time. If `lateness` is
   * 'lenient', neither does a lone timestamp this far ahead of the other records. Default: 1 h.
   */
  readonly timeJumpMax?: Duration;
  /** How others reach this instance, for `locate`: for example `http://10.0.0.7:3000`. */
  readonly address?: string;
  /** Names of stores that earlier versions of the topology had, and that are not needed any more. */
  readonly retired?: readonly string[];
  /** The input and output topics that this version replaces with others. Without them, it is taken for another service. */
  readonly retiredTopics?: readonly string[];
}

export interface ResolvedStreamsSettings extends Required<
  Pick<
    StreamsOptions,
    | 'id'
    | 'onError'
    | 'onExpired'
    | 'acceptFork'
    | 'acceptUnorderedJoins'
    | 'state'
    | 'stateDir'
    | 'address'
    | 'retired'
    | 'retiredTopics'
    | 'lateness'
  >
> {
  /** Whether the user has set `state: 'disk'`, which forbids falling back to memory. */
  readonly needsDisk: boolean;
  readonly deadLetterTopics: readonly string[];
  readonly commitIntervalMs: number;
  readonly transactionTimeoutMs: number;
  readonly idleMs: number;
  readonly timeJumpMaxMs: number;
}

const NAMES: OptionNames<StreamsOptions> = {
  id: true,
  onError: true,
  onExpired: true,
  acceptFork: true,
  acceptUnorderedJoins: true,
  deadLetterTopics: true,
  state: true,
  stateDir: true,
  commitInterval: true,
  transactionTimeout: true,
  idle: true,
  lateness: true,
  timeJumpMax: true,
  address: true,
  retired: true,
  retiredTopics: true,
};

export const isErrorPolicy = (policy: ErrorPolicy): boolean =>
  policy === 'stop' || policy === 'skip' || typeof policy?.deadLetterTopic === 'string';

export function resolveStreamsSettings(options: StreamsOptions): ResolvedStreamsSettings {
  checkOptionNames('stream application', options, NAMES);
  const { id, onError = 'stop', idle = '10s', address = '' } = options;
  // Dots are forbidden: internal topics are named `ID.NAME`, so the ids `a` and `a.b` could clash.
  if (!/^[\w-]{1,100}$/.test(checkedString('id', id)))
    throw invalidArgument('id', 'up to 100 letters, digits, _ and -', id);
  if (typeof address !== 'string' || !/^[\w.:/[\]%-]{0,100}$/.test(address))
    throw invalidArgument(
      'address',
      'a URL or host:port of up to 100 characters, without a login',
      address,
    );
  if (typeof onError !== 'function' && !isErrorPolicy(onError))
    throw invalidArgument('onError', "'stop', 'skip', { deadLetterTopic } or a function", onError);
  return {
    id,
    onError,
    deadLetterTopics: checkedArray('deadLetterTopics', options.deadLetterTopics ?? [])
      .map((topic) => checkedString('a dead-letter topic', topic))
      .concat(typeof onError === 'object' ? onError.deadLetterTopic : []),
    address,
    acceptFork: options.acceptFork ?? '',
    acceptUnorderedJoins: checkedBoolean(
      'acceptUnorderedJoins',
      options.acceptUnorderedJoins ?? false,
    ),
    onExpired: checkedChoice('onExpired', options.onExpired ?? 'stop', ['stop', 'skip']),
    state: checkedChoice('state', options.state ?? 'disk', ['disk', 'memory']),
    needsDisk: options.state === 'disk',
    stateDir: checkedString('stateDir', options.stateDir ?? 'relevo-state'),
    commitIntervalMs: durationToMs('commitInterval', options.commitInterval ?? 100, 1, 3_600_000),
    transactionTimeoutMs: durationToMs(
      'transactionTimeout',
      options.transactionTimeout ?? '10s',
      100,
      900_000,
    ),
    idleMs: idle === false ? Infinity : durationToMs('idle', idle, 100),
    lateness: checkedChoice('lateness', options.lateness ?? 'lenient', ['lenient', 'plain']),
    timeJumpMaxMs: durationToMs('timeJumpMax', options.timeJumpMax ?? '1h', 1_000),
    retired: checkedArray('retired', options.retired ?? []),
    retiredTopics: checkedArray('retiredTopics', options.retiredTopics ?? []),
  };
}

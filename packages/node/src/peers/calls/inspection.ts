/** The calls with which a broker collects data for the web console from the other brokers. */
import type { BrokerId } from '@relevo/base/ids';
import type { CommittedOffset } from '@relevo/coordination/groups/group-calls';
import type { TotalLag } from '@relevo/domain/group-lag';
import type { DescribedBrokerSetting } from '../../config/setting-descriptions.ts';
import { COMMITTED_OFFSET_SCHEMA } from './groups.ts';
import {
  array,
  boolean,
  never,
  nothing,
  number,
  object,
  oneOf,
  optional,
  record,
  string,
} from './schema.ts';
import type { BrokerCallDefinition, BrokerStreamDefinition } from './schema.ts';

export interface ClusterEvent {
  readonly kind: ClusterEventKind;
  readonly broker: number;
  /** The topic that the cluster event concerns, or the first of them if it concerns several. */
  readonly topic?: string | undefined;
  readonly timeMs: number;
  lastMs: number;
  count: number;
}

const EVENT_KINDS = [
  'died',
  'silent',
  'stopped',
  'up',
  'removed',
  'controller',
  'handedBack',
  'behind',
  'caughtUp',
  'offline',
  'created',
  'deleted',
  'moving',
  'moved',
] as const;

export type ClusterEventKind = (typeof EVENT_KINDS)[number];

export interface TrafficSample extends TrafficRates {
  readonly broker: number;
  readonly timeMs: number;
}

export interface TrafficAndEventsReport {
  readonly samples: readonly TrafficSample[];
  readonly events: readonly ClusterEvent[];
}

export interface LagPoint {
  readonly timeMs: number;
  readonly lag: number;
  readonly maxLag: number | undefined;
  readonly lagMs: number;
}

/** The lag of one group, for the console. */
export interface GroupLag extends TotalLag {
  readonly group: string;
  readonly topics: readonly string[];
  readonly lagPerSecond: number | undefined;
  readonly caughtUpInMs: number | undefined;
  readonly history: readonly LagPoint[];
  /** The cause of the main problem that the group's members report. */
  readonly cause?: string | undefined;
}

export interface BrokerOverload {
  /** What is overloaded: `thread` for the event loop, or the name of a memory budget that is nearly used up. */
  readonly resource: string;
  readonly problem: string;
  readonly advice: string;
}

/** A machine whose clock is more than 10 s from the time that a node uses. */
export interface SkewedMachineClock {
  readonly nodeId: number;
  /** How far the clock of the node's machine is ahead; negative if it is behind. */
  readonly offsetMs: number;
  readonly problem: string;
  readonly advice: string;
}

/** A broker's disk usage, and what troubles it.  */
export interface BrokerDiskUsageAndProblems {
  readonly usedBytes: number;
  readonly freeBytes: number;
  readonly overloads: readonly BrokerOverload[];
  readonly wrongClocks: readonly SkewedMachineClock[];
}

export type CommittedOffsetWithGroup = CommittedOffset & { readonly group: string };

/**
 * The offsets and sizes of a topic's logs, by partition. Tuples keep the message short, because a
 * broker may have thousands of logs.
 */
export type TopicLogOffsetsAndSizes = readonly [
  topic: string,
  logs: Readonly<
    Record<number, readonly [start: number, end: number, bytes: number, isContiguous: boolean]>
  >,
];

export interface TrafficRates {
  /** Produced bytes per second. `bytesOut`, `recordsIn` and `recordsOut` are per second too. */
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly recordsIn: number;
  readonly recordsOut: number;
  /** The median latency of produce requests; undefined if nothing was produced. */
  readonly p50Ms: number | undefined;
  readonly p99Ms: number | undefined;
}

const sample = object({
  broker: number,
  timeMs: number,
  bytesIn: number,
  bytesOut: number,
  recordsIn: number,
  recordsOut: number,
  p50Ms: optional(number),
  p99Ms: optional(number),
});
const event = object({
  kind: oneOf(...EVENT_KINDS),
  broker: number,
  topic: optional(string),
  timeMs: number,
  lastMs: number,
  count: number,
});

export const BROKER_ACTIVITY_REPORT_STREAM: BrokerStreamDefinition<
  null,
  never,
  TrafficAndEventsReport
> = {
  name: 'activity',
  head: nothing,
  request: never,
  response: object({ samples: array(sample), events: array(event) }),
};

/**
 * Asks a broker for the offsets and sizes of its logs. The request lists the topics, or is empty
 * for all.
 */
export const LOG_SIZES_OVERVIEW_CALL: BrokerCallDefinition<
  readonly string[],
  readonly TopicLogOffsetsAndSizes[]
> = {
  name: 'overview.logs',
  request: array(string),
  response: array(object([string, record(object([number, number, number, boolean]))])),
};

export const DISK_USAGE_OVERVIEW_CALL: BrokerCallDefinition<undefined, BrokerDiskUsageAndProblems> =
  {
    name: 'overview.disks',
    request: nothing,
    response: object({
      usedBytes: number,
      freeBytes: number,
      overloads: array(object({ resource: string, problem: string, advice: string })),
      wrongClocks: array(
        object({ nodeId: number, offsetMs: number, problem: string, advice: string }),
      ),
    }),
  };

const lag = { lag: number, maxLag: optional(number), lagMs: number };

/**
 * Asks a broker for one group's current and past lag. Without a group name, the broker returns only
 * the current lag, but of all groups that it coordinates.
 */
export const GROUP_LAG_OVERVIEW_CALL: BrokerCallDefinition<
  string | undefined,
  readonly GroupLag[]
> = {
  name: 'overview.lags',
  request: optional(string),
  response: array(
    object({
      ...lag,
      group: string,
      topics: array(string),
      lagPerSecond: optional(number),
      caughtUpInMs: optional(number),
      history: array(object({ ...lag, timeMs: number })),
      stalls: number,
      cause: optional(string),
      blockedPartitions: number,
      uncommittedPartitions: number,
      unavailablePartitions: number,
    }),
  ),
};

/**
 * Asks a broker for the offsets that its groups have committed in the topic that the request names.
 */
export const GROUP_OFFSETS_OVERVIEW_CALL: BrokerCallDefinition<
  string,
  readonly CommittedOffsetWithGroup[]
> = {
  name: 'overview.offsets',
  request: string,
  response: array(object({ ...COMMITTED_OFFSET_SCHEMA, group: string })),
};

const sourced = { source: oneOf('broker', 'cluster', 'default', 'file'), value: string };

export const BROKER_SETTINGS_OVERVIEW_CALL: BrokerCallDefinition<
  BrokerId,
  readonly DescribedBrokerSetting[]
> = {
  name: 'overview.settings',
  request: number,
  response: array(
    object({
      ...sourced,
      name: string,
      scope: oneOf('broker', 'cluster', 'restart'),
      meaning: string,
      sources: array(object(sourced)),
      brokers: array(object({ broker: number, value: string })),
      note: string,
    }),
  ),
};

/** The event time that the input partitions of a stream application have reached, according to its committed offsets. */
import type { StoredStateStoreInfo } from './stream-topology.ts';

export interface PartitionEventTime {
  readonly topic: string;
  readonly partition: number;
  /** The event time that the partition has reached, in ms since 1970; null if none has been committed yet. */
  readonly timeMs: number | null;
  /** How far this partition's event time is behind that of the most advanced partition of the same state store. */
  readonly behindMs: number | null;
  /** The state stores whose windows and timers wait for this partition, as their input with the lowest event time. */
  readonly holdsBack: readonly string[];
}

interface CommittedOffset {
  readonly topic: string;
  readonly partition: number;
  readonly metadata?: string | undefined;
}

const NO_TIME = -1;
const DATE_MAX_MS = 8.64e15;

/** Returns the event time that each input partition has reached. Only inputs of windows or timers are included. */
export function partitionEventTimes(
  stores: readonly StoredStateStoreInfo[],
  offsets: readonly CommittedOffset[],
): PartitionEventTime[] {
  const all = offsets
    .map(({ topic, partition, metadata }) => ({ topic, partition, time: timeIn(metadata) }))
    .sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
  const spans = stores
    .filter(({ hasTimers }) => hasTimers)
    .map(({ name, sources }) => {
      const times = all.filter(({ topic }) => sources.includes(topic)).map(({ time }) => time);
      return { name, sources, least: Math.min(...times), most: Math.max(...times) };
    });
  return all.flatMap(({ topic, partition, time }) => {
    const fed = spans.filter(({ sources }) => sources.includes(topic));
    if (fed.length === 0) return [];
    return {
      topic,
      partition,
      timeMs: time === NO_TIME ? null : time,
      behindMs: time === NO_TIME ? null : Math.max(...fed.map(({ most }) => most - time)),
      holdsBack: fed.filter(({ least }) => least === time).map(({ name }) => name),
    };
  });
}

/** Extracts the event time from a committed offset's metadata. Returns `NO_EVENT_TIME` if it contains no valid one. */
function timeIn(metadata = ''): number {
  const time = Number(/"time":(\d+)/.exec(metadata)?.[1]);
  return time <= DATE_MAX_MS ? time : NO_TIME;
}

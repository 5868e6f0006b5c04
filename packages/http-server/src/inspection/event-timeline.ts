/** Turns changes of the metadata into events for people. Changes of one kind that follow each other closely become one event. */
import { NO_BROKER } from '@relevo/base/ids';
import { isBrokerEligibleToLead } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import type { PartitionDelta } from '@relevo/controller/parts/topics';
import type { BrokerDelta, MetadataDelta } from '@relevo/controller/replay';
import type { ClusterEvent, ClusterEventKind } from '@relevo/node/peers/calls/inspection';

const EVENTS_MAX = 500;
const TOGETHER_MS = 3_000;

export interface DescribedClusterEvent {
  readonly timeMs: number;
  readonly level: 'info' | 'good' | 'warning' | 'bad';
  readonly text: string;
}

const some = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;
const topics = ({ topic, count }: ClusterEvent): string =>
  count === 1 && topic !== undefined ? `Topic ${topic}` : some(count, 'topic');
const moved = (count: number, more = ''): string =>
  count === 0 ? '' : `; ${some(count, 'leader')} moved${more}`;

const WORDS: Readonly<
  Record<
    ClusterEventKind,
    readonly [DescribedClusterEvent['level'], (event: ClusterEvent) => string]
  >
> = {
  died: [
    'bad',
    ({ broker, count, timeMs, lastMs }) =>
      `Broker ${broker} died${moved(count, ` in ${Math.round(lastMs - timeMs)} ms`)}`,
  ],
  silent: ['bad', ({ broker, count }) => `Broker ${broker} stopped answering${moved(count)}`],
  stopped: ['warning', ({ broker, count }) => `Broker ${broker} shut down${moved(count)}`],
  up: ['good', ({ broker }) => `Broker ${broker} is up`],
  removed: ['info', ({ broker }) => `Broker ${broker} was removed`],
  controller: ['info', ({ broker }) => `Node ${broker} is the active controller`],
  handedBack: [
    'good',
    ({ broker, count }) => `${some(count, 'leader')} handed back to broker ${broker}`,
  ],
  behind: [
    'warning',
    ({ broker, count }) => `${some(count, 'replica')} on broker ${broker} fell behind`,
  ],
  caughtUp: [
    'good',
    ({ broker, count }) => `${some(count, 'replica')} on broker ${broker} caught up`,
  ],
  offline: ['bad', ({ count }) => `${some(count, 'partition')} went offline`],
  created: ['info', (event) => `${topics(event)} created`],
  deleted: ['info', (event) => `${topics(event)} deleted`],
  moving: ['info', ({ count }) => `${some(count, 'move')} began`],
  moved: ['info', ({ count }) => `${some(count, 'move')} ended`],
};

export function describeClusterEvent(event: ClusterEvent): DescribedClusterEvent {
  const [level, words] = WORDS[event.kind];
  return { timeMs: event.timeMs, level, text: words(event) };
}

export class EventTimeline {
  /** When the connection to each broker was lost, by broker id. This dates a crash better than its fencing does. */
  readonly lostMs: Map<number, number> = new Map();
  readonly #wallMs: () => number;
  readonly #departures = new Map<number, ClusterEvent>();
  #events: ClusterEvent[] = [];
  /** The wall time from which this broker has the cluster's events. It copies earlier ones from other brokers. */
  #sinceMs: number;

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs;
    this.#sinceMs = wallMs();
  }

  get events(): readonly ClusterEvent[] {
    return this.#events.toSorted((a, b) => a.timeMs - b.timeMs);
  }

  /**
   * Adds the events that another broker saw before this broker's timeline began. Events just before
   * that beginning are skipped as possible duplicates, because brokers see the same event at
   * slightly different times.
   */
  adopt(events: readonly ClusterEvent[]): void {
    const earlier = events.filter(({ kind, timeMs }) => kind in WORDS && timeMs < this.#sinceMs);
    if (earlier[0] !== undefined) this.#sinceMs = earlier[0].timeMs - TOGETHER_MS;
    this.#events = [...earlier, ...this.#events].slice(-EVENTS_MAX);
  }

  controllerChanged(id: number): void {
    if (this.#events.findLast(({ kind }) => kind === 'controller')?.broker !== id)
      this.#add('controller', id);
  }

  imageChanged(delta: MetadataDelta, image: ClusterImage): void {
    for (const broker of delta.brokers) this.#brokerChanged(broker);
    for (const { id } of delta.removedBrokers) this.#add('removed', id);
    for (const { name, internal } of delta.createdTopics)
      if (!internal) this.#count('created', NO_BROKER, name);
    for (const { name } of delta.removedTopics) this.#count('deleted', NO_BROKER, name);
    for (const partition of delta.partitions)
      if (partition.topic.deletion === undefined) this.#partitionChanged(partition, image);
  }

  #brokerChanged({ before, after: { id, fenced, shuttingDown } }: BrokerDelta): void {
    const wasUp = before !== undefined && !before.fenced && !before.shuttingDown;
    if (wasUp === (!fenced && !shuttingDown)) return;
    const lostMs = this.lostMs.get(id);
    this.lostMs.delete(id);
    if (!wasUp) this.#add('up', id);
    else
      this.#departures.set(
        id,
        this.#add(shuttingDown ? 'stopped' : lostMs === undefined ? 'silent' : 'died', id, lostMs),
      );
  }

  #partitionChanged({ before, after }: PartitionDelta, image: ClusterImage): void {
    if (before === undefined) return;
    if ((before.move === undefined) !== (after.move === undefined))
      return this.#count(after.move ? 'moving' : 'moved', NO_BROKER);
    for (const replica of after.replicas) {
      const isInSync = after.isr.includes(replica);
      if (isInSync !== before.isr.includes(replica) && isBrokerEligibleToLead(image, replica))
        this.#count(isInSync ? 'caughtUp' : 'behind', replica);
    }
    if (before.leader === after.leader || before.leader === NO_BROKER) return;
    const departure = isBrokerEligibleToLead(image, before.leader)
      ? undefined
      : this.#departures.get(before.leader);
    if (after.leader === NO_BROKER) this.#count('offline', NO_BROKER);
    else if (departure !== undefined) this.#extend(departure);
    else if (after.leader === after.replicas[0]) this.#count('handedBack', after.leader);
  }

  #count(kind: ClusterEventKind, broker: number, topic?: string): void {
    const last = this.#events.findLast((event) => event.kind === kind && event.broker === broker);
    const isRecent = last !== undefined && this.#wallMs() - last.lastMs < TOGETHER_MS;
    this.#extend(isRecent ? last : this.#add(kind, broker, undefined, topic));
  }

  #extend(event: ClusterEvent): void {
    event.count++;
    event.lastMs = this.#wallMs();
  }

  #add(
    kind: ClusterEventKind,
    broker: number,
    timeMs: number = this.#wallMs(),
    topic?: string,
  ): ClusterEvent {
    const event = { kind, broker, topic, timeMs, lastMs: timeMs, count: 0 };
    if (this.#events.push(event) > EVENTS_MAX) this.#events.shift();
    return event;
  }
}

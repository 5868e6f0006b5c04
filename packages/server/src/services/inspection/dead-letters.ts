/** Summarizes the dead letters in a topic, and finds those of one record. */
import type { Clock } from '@relevo/base/ports';
import type { TopicImage } from '@relevo/controller/image';
import type { Caller } from '../caller.ts';
import type { ConsumedRecord } from '../relay/records.ts';
import type { OffsetRange, Pages } from '../stateless/pages.ts';
import { deadLetterIn, isPositionIn, positionGroup } from './dead-letter.ts';
import type { DeadLetter } from './dead-letter.ts';
import type { Overview } from './overview.ts';
import type { Scanner } from './scanner.ts';

const SCAN_MS = 1_500;
const ERRORS_MAX = 500;
const EXAMPLES_MAX = 5;
const ERROR_LENGTH_MAX = 500;

type Place = Pick<DeadLetter, 'topic' | 'partition' | 'offset'>;

export interface ErrorSummary extends Pick<DeadLetter, 'group' | 'topic' | 'error'> {
  count: number;
  firstMs: number;
  lastMs: number;
  readonly examples: Omit<Place, 'topic'>[];
}

/** With its own place, not that of the original. */
export type FoundLetter = Omit<DeadLetter, 'headers'>;

export interface DeadLettersDeps {
  readonly clock: Clock;
  readonly pages: Pages;
  readonly scanner: Scanner;
  readonly overview: Overview;
}

export class DeadLetters {
  readonly #deps: DeadLettersDeps;

  constructor(deps: DeadLettersDeps) {
    this.#deps = deps;
  }

  /** Those that were not sent back, the most frequent error first. `only`: of this group. */
  async summarize(
    caller: Caller,
    name: string,
    only?: string,
  ): Promise<{ readonly errors: readonly ErrorSummary[]; readonly isComplete: boolean }> {
    const { pages, overview } = this.#deps;
    const topic = await pages.open(caller, name);
    const { offsets, isComplete } = await overview.offsetsIn(name);
    const positions = new Map(
      offsets
        .filter((at) => isPositionIn(topic, at))
        .map((at) => [`${at.partition} ${at.group}`, at.offset]),
    );
    const sentTo = (group: string, partition: number): number =>
      positions.get(`${partition} ${positionGroup(topic, group)}`) ?? 0;
    const ranges = (await pages.ranges(topic, 'earliest')).map((range) =>
      only === undefined
        ? range
        : { ...range, from: Math.max(range.from, sentTo(only, range.partition)) },
    );
    const errors = new Map<string, ErrorSummary>();
    const isRead = await this.#each(topic, ranges, (letter, { partition, offset, timestampMs }) => {
      const { group } = letter;
      if (group !== (only ?? group) || offset < sentTo(group, partition)) return true;
      const error = letter.error.slice(0, ERROR_LENGTH_MAX);
      const key = JSON.stringify([
        group,
        letter.topic,
        error.replaceAll(/[\da-f-]{8,}|\d+/gi, '#'),
      ]);
      const summary = errors.get(key) ?? {
        group,
        topic: letter.topic,
        error,
        count: 0,
        firstMs: timestampMs,
        lastMs: timestampMs,
        examples: [],
      };
      if (summary.count++ < EXAMPLES_MAX) summary.examples.push({ partition, offset });
      summary.firstMs = Math.min(summary.firstMs, timestampMs);
      summary.lastMs = Math.max(summary.lastMs, timestampMs);
      return errors.set(key, summary).size < ERRORS_MAX;
    });
    return {
      errors: [...errors.values()].sort((a, b) => b.count - a.count),
      isComplete: isComplete && isRead,
    };
  }

  async find(
    caller: Caller,
    name: string,
    origin: Place,
  ): Promise<{ readonly letters: readonly FoundLetter[]; readonly isComplete: boolean }> {
    const { pages } = this.#deps;
    const topic = await pages.open(caller, name);
    const letters: FoundLetter[] = [];
    const isComplete = await this.#each(
      topic,
      await pages.ranges(topic, 'earliest'),
      ({ group, error, attempts, ...from }, { partition, offset }) => {
        const isIt =
          from.topic === origin.topic &&
          from.partition === origin.partition &&
          from.offset === origin.offset;
        if (isIt) letters.push({ group, error, attempts, topic: name, partition, offset });
        return letters.length < ERRORS_MAX;
      },
    );
    return { letters, isComplete };
  }

  /** False: it has stopped early. */
  async #each(
    { id: topicId }: TopicImage,
    ranges: readonly OffsetRange[],
    see: (letter: DeadLetter, record: ConsumedRecord) => boolean,
  ): Promise<boolean> {
    const { clock, scanner } = this.#deps;
    const untilMs = clock.monotonicMs() + SCAN_MS;
    const visit = (record: ConsumedRecord): boolean => {
      const letter = deadLetterIn(record);
      return letter === undefined || see(letter, record);
    };
    for (const range of ranges) {
      if (
        !(await scanner.scan({ ...range, topicId, to: range.from, bytes: 0 }, { untilMs, visit }))
      )
        return false;
    }
    return true;
  }
}

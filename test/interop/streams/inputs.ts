/** Seeded records, out of order and late. Times are a few ms apart, so that many fall on the edges of windows. */
import { Prng } from '@relevo/simulation/prng';

export interface Input {
  readonly topic: string;
  readonly key: string | null;
  readonly value: string | null;
  readonly timestamp: number;
  /** Kafka's driver has only one. */
  readonly partition?: number;
}

/** Outputs are read after each turn. Its last record is the generated one; ticks come before it. */
export type Turn = readonly Input[];

export interface Shape {
  readonly topics?: readonly string[];
  readonly partitions?: number;
  readonly delayMaxMs?: number;
  /** Timestamps are multiples of this. */
  readonly unitMs?: number;
  /** Before a record moves time, each partition gets a record with that timestamp. So all have one time, as in Kafka Streams. */
  readonly hasTicks?: boolean;
}

const RECORDS = 200;

export function generate(seed: number, shape: Shape): Turn[] {
  const { topics = ['a'], partitions = 1, delayMaxMs = 40, unitMs = 1, hasTicks = false } = shape;
  const random = new Prng(seed);
  const below = (count: number): number => Math.floor(random.float() * count);
  const ticks = (timestamp: number): Input[] =>
    topics.flatMap((topic) =>
      Array.from({ length: partitions }, (_, partition) => ({
        topic,
        partition,
        key: `tick-${topic}`,
        value: '0',
        timestamp,
      })),
    );
  let timeMs = 0;
  const turns = Array.from({ length: RECORDS }, (_, index): Turn => {
    const movesTime = below(2) === 0;
    if (movesTime) timeMs += unitMs * below(below(15) === 0 ? 40 : 5);
    const delayMs = movesTime ? 0 : below(below(delayMaxMs + 1) + 1);
    const input = {
      topic: topics[below(topics.length)] ?? 'a',
      partition: below(partitions),
      key: !movesTime && below(10) === 0 ? null : `k${below(3)}`,
      value: !movesTime && below(4) === 0 ? null : String(index * 10 + below(10)),
      timestamp: Math.max(0, timeMs - delayMs + (delayMs % unitMs)),
    };
    return movesTime && hasTicks ? [...ticks(timeMs), input] : [input];
  });
  return [...turns, ticks(timeMs + 1_000)];
}

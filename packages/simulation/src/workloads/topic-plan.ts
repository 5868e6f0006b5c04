/** The part of a random test plan that describes its topics and the records to send to them. */
import type { Prng } from '../world/prng.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const KIB = 1024;

export interface SimulatedTopicPlan {
  /** The topic's name. Default: a generated one. */
  readonly name?: string;
  readonly partitions: number;
  /** Default: 3. */
  readonly replicationFactor?: number;
  readonly config: Readonly<Record<string, number | string>>;
}

export interface ClientLoadPlan {
  readonly producers: number;
  readonly sendEveryMs: number;
  readonly lingerMs: number;
  readonly valueBytesMax: number;
  readonly deliveryTimeoutMs: number;
  /** Records may have timestamps this many ms in the past; negative: in the future. */
  readonly oldestMs: number;
  readonly follows: boolean;
  /** The memory limits of the SDK's producers. Default: the SDK's own. */
  readonly limits?: Readonly<Record<'batchBytes' | 'maxRecordBytes' | 'bufferBytes', number>>;
}

export const drawTopicPlan = (prng: Prng): SimulatedTopicPlan => ({
  partitions: prng.integer(1, 3),
  config: {
    ...(prng.chance(0.5) && { 'segment.ms': 1_000 }),
    ...(prng.chance(0.5) && { 'segment.bytes': 64 * KIB }),
    ...(prng.chance(0.25) && { 'retention.bytes': prng.pick([0, 20_000, 100_000]) }),
    ...(prng.chance(0.25) && { 'retention.ms': prng.pick([2_000, HOUR_MS, 300 * DAY_MS]) }),
    ...(prng.chance(0.1) && { 'message.timestamp.type': 'LogAppendTime' }),
  },
});

export const drawTopicConfigChange = (prng: Prng): Record<string, number> =>
  prng.pick<Record<string, number>>([
    { 'segment.ms': prng.pick([1_000, 7 * DAY_MS]) },
    { 'retention.bytes': prng.pick([0, 50_000, 1_000_000]) },
    { 'retention.ms': prng.pick([2_000, 7 * DAY_MS]) },
    { 'index.interval.bytes': prng.pick([0, 1_000]) },
  ]);

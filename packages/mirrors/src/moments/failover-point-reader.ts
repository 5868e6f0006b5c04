/**
 * Reads failover points ("moments") from a mirror's source: topic end offsets with matching group
 * state. Relevo reports both as of one instant. From Kafka, group offsets are read first and end
 * offsets afterwards. So all output written before an offset commit is included, and a failover may
 * repeat work but skips none.
 */
import { bytesEqual } from '@relevo/base/bytes';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { CONSISTENT_FAILOVER_TOPICS } from '@relevo/coordination/carried/masks';
import type { DescribedTopic, SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import { formatMessageWithNames } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { fetchSourceOffsets } from '../source-topics.ts';
import { MirrorSourceError } from '../source/source.ts';
import {
  readSourceGroupOffsetsViaKafkaApi,
  SourceCoordinatorState,
} from '../state/source-state.ts';
import type {
  MirroredState,
  SourceCoordinatorStateDeps,
  MirroredStateChanges,
} from '../state/source-state.ts';
import { sendRelevoRequestToMirrorSource } from './ask-source.ts';

const FINAL_READS_MAX = 5;

export type FailoverPointReaderDeps = SourceCoordinatorStateDeps &
  Parameters<typeof readSourceGroupOffsetsViaKafkaApi>[1] &
  Pick<InjectableIoPorts, 'clock'>;

export type TopicAtFailoverPoint = Pick<
  DescribedTopic,
  'name' | 'id' | 'starts' | 'stables' | 'ends'
>;

export interface FailoverPoint {
  readonly timeMs: number;
  readonly isExact: boolean;
  readonly topics: ReadonlyMap<string, TopicAtFailoverPoint>;
  readonly committed: readonly number[];
  /** Whether the source is Relevo, and had schemas in its own registry. */
  readonly hasSchemas: boolean;
}

/** Reads failover points from a mirror's source. Calls must not overlap. */
export class FailoverPointReader {
  /** If the source is Relevo but cannot give a consistent snapshot of offsets and groups, these say why. */
  warnings: readonly string[] = [];
  readonly #link: MirrorLink;
  readonly #deps: FailoverPointReaderDeps;
  #exact: SourceCoordinatorState | undefined;
  #inexact: MirroredState = new Map();
  #changes = new Map<string, Uint8Array | null>();

  constructor(link: MirrorLink, deps: FailoverPointReaderDeps) {
    this.#link = link;
    this.#deps = deps;
  }

  /** The source's groups, queues and MQTT sessions as of the last `read`. */
  get state(): MirroredState {
    return this.#exact?.state ?? this.#inexact;
  }

  /** Returns how `state` has changed since the last call. */
  takeChanges(): MirroredStateChanges {
    const changes = this.#changes;
    this.#changes = new Map();
    return changes;
  }

  async read(topics: readonly string[], isFinal: boolean, attempt = 1): Promise<FailoverPoint> {
    const answer = await sendRelevoRequestToMirrorSource(this.#link.source, {
      topics,
      wantsMoment: true,
      isFinal,
    });
    this.warnings = answer ? whyInexact(answer) : [];
    if (answer === undefined || this.warnings.length > 0) return this.#readInexact(topics, answer);
    if (answer.topics.length === 0)
      throw new MirrorSourceError('the source shows none of the topics');
    if (this.#exact === undefined) this.#replaceState(new Map());
    this.#exact ??= new SourceCoordinatorState(this.#link, this.#deps);
    const { changes, committed, isExact, hasPendingOffsets } = await this.#exact.advance(answer);
    for (const [key, value] of changes) this.#changes.set(key, value);
    // The group state is incomplete if the source compacted its internal topics during the read.
    // Retry at once if this is the last read before the mirrored topics become writable.
    if (!isExact && isFinal && attempt < FINAL_READS_MAX)
      return this.read(topics, isFinal, attempt + 1);
    if (!isExact)
      throw new MirrorSourceError("the source has just compacted its coordinators' logs");
    if (isFinal && hasPendingOffsets)
      throw new MirrorSourceError(
        'a transaction with offsets is open at the source: let it end or time out',
      );
    const { timeMs, hasSchemas } = answer;
    return { timeMs, isExact, committed, hasSchemas, topics: byName(answer.topics) };
  }

  async #readInexact(
    names: readonly string[],
    answer: SourceAnswer | undefined,
  ): Promise<FailoverPoint> {
    const { source } = this.#link;
    const timeMs = this.#deps.clock.wallMs();
    this.#replaceState(
      await readSourceGroupOffsetsViaKafkaApi(this.#link, this.#deps, new Set(names), answer),
    );
    const found = [...(await source.metadata(names)).topics.values()].filter(
      ({ error }) => error === 'NONE',
    );
    const ends = await fetchSourceOffsets(source, found, 'latest');
    const topics = found.map(({ name, id }) => ({
      name,
      id,
      starts: [],
      stables: [],
      ends: ends.get(name) ?? [],
    }));
    return {
      timeMs,
      isExact: false,
      committed: [],
      hasSchemas: answer?.hasSchemas === true,
      topics: byName(topics),
    };
  }

  #replaceState(next: MirroredState): void {
    const { state } = this;
    for (const key of state.keys()) if (!next.has(key)) this.#changes.set(key, null);
    for (const [key, value] of next) {
      const before = state.get(key);
      if (before === undefined || !bytesEqual(before, value)) this.#changes.set(key, value);
    }
    [this.#exact, this.#inexact] = [undefined, next];
  }
}

const byName = (topics: readonly TopicAtFailoverPoint[]): Map<string, TopicAtFailoverPoint> =>
  new Map(topics.map((one) => [one.name, one]));

const whyInexact = ({ topics, deniedTopics }: SourceAnswer): string[] => [
  ...formatMessageWithNames(
    "a failover would not be one moment, because the mirror's user has no --mirror, and lacks the right Read on",
    deniedTopics.filter((name) => CONSISTENT_FAILOVER_TOPICS.includes(name)),
  ),
  ...formatMessageWithNames(
    'a failover would not be one moment, because the source itself only mirrors',
    topics.filter(({ isMirrored }) => isMirrored).map(({ name }) => name),
  ),
];

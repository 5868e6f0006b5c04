/**
 * Caches large metadata responses, so that each is built and encoded once for many callers. Each
 * caller is still authorized: the cache key has the topics that it may see.
 */
import type { DescribedMetadata } from './topic-metadata-service.ts';

/** Responses with fewer partitions are not cached: building them is about as fast as a cache lookup. */
const PARTITIONS_MIN = 64;
/** Limit for the total number of partitions in the cached metadata responses, which then take a few megabytes. */
const PARTITIONS_MAX = 30_000;

export class MetadataResponseCache<Answer extends object> {
  /** The cached metadata responses, oldest first. */
  readonly #responses = new Map<string, { readonly answer: Answer; readonly partitions: number }>();
  #partitions = 0;
  /** The encoded bytes of each cached response, or undefined until it is first sent. */
  readonly #encoded = new WeakMap<Answer, Uint8Array | undefined>();

  /** Returns the cached response, or builds it. `variant` adds other inputs, such as the API version, to the key. */
  get(metadata: DescribedMetadata, build: () => Answer, variant?: unknown): Answer {
    let partitions = 0;
    for (const topic of metadata.topics) {
      if ('error' in topic) return build();
      partitions += topic.partitions.length;
    }
    if (partitions < PARTITIONS_MIN) return build();
    // The cache key needs only the topics' ids, not their details. Any change of a topic raises the
    // `version` counter in `metadata`, which is part of the key too.
    const key = JSON.stringify([
      variant,
      { ...metadata, topics: metadata.topics.map(({ id }) => id) },
    ]);
    const known = this.#responses.get(key)?.answer;
    if (known !== undefined) return known;
    const answer = build();
    this.#partitions += partitions;
    for (const [oldKey, old] of this.#responses) {
      if (this.#partitions <= PARTITIONS_MAX) break;
      this.#responses.delete(oldKey);
      this.#partitions -= old.partitions;
    }
    this.#responses.set(key, { answer, partitions });
    this.#encoded.set(answer, undefined);
    return answer;
  }

  /** Returns the encoding of a cached response, which must not be modified, or undefined if it is not cached. */
  encodingOf(answer: Answer, encode: () => Uint8Array): Uint8Array | undefined {
    if (!this.#encoded.has(answer)) return undefined;
    const bytes = this.#encoded.get(answer) ?? encode();
    this.#encoded.set(answer, bytes);
    return bytes;
  }
}

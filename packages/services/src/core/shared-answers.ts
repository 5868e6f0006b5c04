/**
 * Builds and encodes a large metadata answer once for all callers that would get the same one. Each caller is still
 * authorized by itself: an answer is found by the topics that the caller turned out to see.
 */
import type { Metadata } from './topics.ts';

/** An answer with fewer partitions is built about as fast as it is looked up. */
const PARTITIONS_MIN = 64;
/** Limit for the partitions of all kept answers, which take a few megabytes. The newest answer is always kept. */
const PARTITIONS_MAX = 30_000;

export class SharedAnswers<Answer extends object> {
  /** The oldest comes first. */
  readonly #answers = new Map<string, { readonly answer: Answer; readonly partitions: number }>();
  #partitions = 0;
  /** Each shared answer has an entry, which is undefined until the answer is first sent. */
  readonly #encoded = new WeakMap<Answer, Uint8Array | undefined>();

  /** `variant` holds everything besides `metadata` that the answer or its encoding depends on. */
  get(metadata: Metadata, build: () => Answer, variant?: unknown): Answer {
    let partitions = 0;
    for (const topic of metadata.topics) {
      if ('error' in topic) return build();
      partitions += topic.partitions.length;
    }
    if (partitions < PARTITIONS_MIN) return build();
    // An id stands for the whole topic, because the key also has the version of the metadata.
    const key = JSON.stringify([
      variant,
      { ...metadata, topics: metadata.topics.map(({ id }) => id) },
    ]);
    const known = this.#answers.get(key)?.answer;
    if (known !== undefined) return known;
    const answer = build();
    this.#partitions += partitions;
    for (const [oldKey, old] of this.#answers) {
      if (this.#partitions <= PARTITIONS_MAX) break;
      this.#answers.delete(oldKey);
      this.#partitions -= old.partitions;
    }
    this.#answers.set(key, { answer, partitions });
    this.#encoded.set(answer, undefined);
    return answer;
  }

  /** The bytes of a shared answer, which must not be changed. Undefined if the answer is not shared. */
  bytesOf(answer: Answer, encode: () => Uint8Array): Uint8Array | undefined {
    if (!this.#encoded.has(answer)) return undefined;
    const bytes = this.#encoded.get(answer) ?? encode();
    this.#encoded.set(answer, bytes);
    return bytes;
  }
}

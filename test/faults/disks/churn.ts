/**
 * Work that renames and removes files: topics are created and deleted, and one topic is compacted.
 * It checks that what the cluster has confirmed stays true.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError, serializers, type Relevo } from '@relevo/client';
import { DEADLINE_MS, pause, until } from '../../lib/wait.ts';
import type { Stage } from './stage.ts';

const COMPACTED = 'compacted';
const TOPICS_KEPT = 4;
const OVERWRITTEN = { topic: COMPACTED, key: 'overwritten', value: 'x'.repeat(30_000) };
const ROUND_PAUSE_MS = 100;

const topicOf = (round: number): string => `short-lived-${round}`;

export class Churn {
  readonly #stage: Stage;
  readonly #relevo: Relevo;
  readonly #ended: Promise<unknown>;
  #isRunning = true;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#relevo = stage.relevo;
    this.#ended = this.#run().catch((error: unknown) => stage.problems.push(errorMessageOf(error)));
  }

  /** Ends the work, and adds what is wrong to the problems of the stage. */
  async finish(): Promise<void> {
    this.#isRunning = false;
    await this.#ended;
  }

  async #run(): Promise<void> {
    await this.#create(COMPACTED, {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': '0.01',
    });
    const producer = this.#relevo.producer();
    let round = 0;
    while (this.#isRunning) {
      const topic = topicOf(round);
      await this.#create(topic);
      await producer.send([
        { topic, value: topic },
        { topic: COMPACTED, key: topic, value: topic },
        OVERWRITTEN,
      ]);
      if (round >= TOPICS_KEPT) await this.#checkAndDelete(topicOf(round - TOPICS_KEPT));
      round++;
      await pause(ROUND_PAUSE_MS);
    }
    const { offset } = await producer.send(OVERWRITTEN);
    await producer.close();
    const created = Array.from({ length: round }, (_, each) => topicOf(each));
    this.#stage.count('createdTopics', round);
    await this.#checkCompacted(created, offset);
    for (const topic of created.slice(-TOPICS_KEPT)) await this.#checkAndDelete(topic);
    const left = async (): Promise<boolean> =>
      (await this.#relevo.admin.listTopics()).some(({ topic }) => created.includes(topic));
    await until('all deleted topics to be gone', async () => !(await left()));
  }

  async #create(topic: string, config: Record<string, string> = {}): Promise<void> {
    await until(`${topic} to be created`, () =>
      this.#relevo.admin.createTopic({ topic, config, ifNotExists: true }),
    );
  }

  async #checkAndDelete(topic: string): Promise<void> {
    const { admin } = this.#relevo;
    const [end] = await until(`the end of ${topic}`, () => admin.listOffsets({ topic }));
    if (end?.offset !== 1) throw new Error(`${topic} has ${end?.offset} records instead of 1`);
    await until(`${topic} to be deleted`, () =>
      admin.deleteTopic(topic, { purge: true }).then(
        () => true,
        // A power cut may have taken the answer to an earlier attempt.
        (error: unknown) =>
          error instanceof RelevoError && error.code === 'UNKNOWN_TOPIC_OR_PARTITION',
      ),
    );
  }

  async #checkCompacted(keys: readonly string[], lastOffset: number): Promise<void> {
    const missing = new Set<string | null>(keys);
    let removed = lastOffset + 1;
    for await (const { key, offset } of this.#relevo.consumer({
      topics: [COMPACTED],
      from: 'earliest',
      serializers: { key: serializers.string, value: serializers.string },
      signal: AbortSignal.timeout(DEADLINE_MS),
    })) {
      missing.delete(key);
      removed--;
      if (offset >= lastOffset) break;
    }
    this.#stage.count('compactedRecords', removed);
    if (missing.size > 0) throw new Error(`${COMPACTED} has lost ${[...missing].join(', ')}`);
  }
}

/** A schedule whose ticks are read as they come. None may repeat (invariant E1), whatever the clocks do. */
import { defined } from '@relevo/base/assert';
import { tickOf } from '@relevo/client';
import type { ExpiryTimingInvariantChecker } from '../../checkers/expiry-timing-invariant-checker.ts';
import type { SimulatedClusterFixture } from '../rig.ts';

const EVERY_MS = 3_000;
const topic = 'ticks';

export class ScheduleTickChecker {
  /** The latest planned time that was read. */
  lastMs = 0;
  #isJudgingTimes = true;
  #close: () => Promise<void> = () => Promise.resolve();
  readonly #rig: SimulatedClusterFixture;
  readonly #lifetimes: ExpiryTimingInvariantChecker;
  readonly #report: (anomaly: string) => void;

  constructor(
    rig: SimulatedClusterFixture,
    lifetimes: ExpiryTimingInvariantChecker,
    report: (anomaly: string) => void,
  ) {
    this.#rig = rig;
    this.#lifetimes = lifetimes;
    this.#report = report;
  }

  async start(): Promise<void> {
    const { world, client } = this.#rig;
    const options = { name: 'often', everyMs: EVERY_MS };
    const { nextMs } = await client.producer().schedule({ topic, value: 'tick' }, options);
    this.lastMs = nextMs - EVERY_MS;
    this.#expect(nextMs);
    const consumer = client.consumer({ topics: [topic], from: 'earliest', maxWaitMs: 5_000 });
    const read = async (): Promise<void> => {
      for await (const record of consumer)
        this.#read(defined(tickOf(record), 'the headers of a tick').plannedMs);
    };
    read().catch((error: unknown) => world.fail(error));
    this.#close = () => consumer.close();
  }

  stop(): Promise<void> {
    return this.#close();
  }

  /** From here on, ticks may be missed, early or late. */
  stopCheckingTimes(): void {
    this.#isJudgingTimes = false;
  }

  #read(plannedMs: number): void {
    const stepMs = plannedMs - this.lastMs;
    if (stepMs <= 0) this.#report(`repeated tick: ${plannedMs} follows ${this.lastMs} (E1)`);
    else if (stepMs !== EVERY_MS && this.#isJudgingTimes)
      this.#report(`lost tick: ${plannedMs} follows ${this.lastMs} (E1)`);
    this.lastMs = Math.max(this.lastMs, plannedMs);
    if (this.#isJudgingTimes) this.#expect(this.lastMs + EVERY_MS);
  }

  #expect(dueMs: number): void {
    const presence = (): 'kept' | 'gone' => (this.lastMs < dueMs ? 'kept' : 'gone');
    const name = `tick ${dueMs}`;
    this.#lifetimes.add({ kind: 'tick', name, earliestMs: dueMs, latestMs: dueMs, presence });
  }
}

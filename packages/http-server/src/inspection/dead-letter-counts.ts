/**
 * Counts each queue's dead letters (failed jobs) that nobody has dealt with yet. The web console
 * asks every few seconds, so counts are cached, and updated from new records only.
 */
import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { parseDeadLetterHeaders } from '@relevo/client-core/work/dead-letter';
import type { LiveTopic } from '@relevo/controller/image';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { deadLetterTopicOfSettings } from '@relevo/queues/services/queue-checks';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { forEachWithin } from './for-each-within.ts';
import { redriveBacklogs, hiddenDeadLettersWarning } from './redrive-positions.ts';
import type { RedriveBacklog, RedrivePositionsDeps } from './redrive-positions.ts';
import type { ThrottledPartitionScanner } from './throttled-partition-scanner.ts';

const SCAN_MS = 1_000;
/**
 * Timeout for all counts of one call. A dead-letter topic without a leader must not hold up the
 * list of queues.
 */
const ANSWER_MS = 2_000;
const CONCURRENCY = 4;
const TALLIES_MAX = 5_000;
/**
 * How long a cached count of dead letters is updated from new records only. After that it is
 * counted from scratch, because compaction may have removed records that were counted.
 */
const TALLY_MS = 300_000;

export interface DeadLetterCount {
  readonly count: number;
  /** If this is false, the count is a lower bound, and `reason` says why. */
  readonly isComplete: boolean;
  readonly reason?: string;
}

interface Tally {
  /**
   * A fingerprint of the count's inputs: its start offset, and which dead-letter records were
   * already resent or discarded. The cached count is valid only while this fingerprint stays the
   * same.
   */
  readonly basis: string;
  readonly expiresMs: number;
  readonly to: number;
  readonly count: number;
}

export interface DeadLetterCountsDeps
  extends TopicLookupDeps, RedrivePositionsDeps, Pick<InjectableIoPorts, 'clock' | 'timers'> {
  readonly scanner: ThrottledPartitionScanner;
}

const unknown = (reason: string): DeadLetterCount => ({ count: 0, isComplete: false, reason });
const UNFINISHED = unknown('the dead-letter topic has not been read to its end yet');

export class DeadLetterCounts {
  readonly #deps: DeadLetterCountsDeps;
  readonly #tallies = new Map<string, Tally>();

  constructor(deps: DeadLetterCountsDeps) {
    this.#deps = deps;
  }

  /** Counts, for each share group with a dead-letter topic, the records there not yet resent or discarded. */
  async of(
    caller: Caller,
    queues: readonly string[],
  ): Promise<ReadonlyMap<string, DeadLetterCount>> {
    const { access, image, clock, timers } = this.#deps;
    const counts = new Map<string, DeadLetterCount>();
    const pending: (readonly [string, LiveTopic])[] = [];
    for (const queue of queues) {
      const name = deadLetterTopicOfSettings(
        image().groupSettings.get(queue) ?? new Map<string, string>(),
      );
      if (name === '') continue;
      const topic = image().topicsByName.get(name);
      if (
        !access.allows(caller, 'describeGroup', 'group', queue) ||
        !access.allows(caller, 'describeGroup', 'topic', name)
      )
        counts.set(queue, unknown('you need ACLs to describe the queue and its dead-letter topic'));
      else if (topic === undefined)
        counts.set(queue, unknown('the dead-letter topic does not exist'));
      else {
        counts.set(queue, UNFINISHED);
        pending.push([queue, topic]);
      }
    }
    const untilMs = clock.monotonicMs() + SCAN_MS;
    const limits = { timers, ms: ANSWER_MS, concurrency: CONCURRENCY };
    await forEachWithin(pending, limits, async ([queue, topic]) => {
      if (clock.monotonicMs() < untilMs)
        counts.set(queue, await this.#count(queue, topic, untilMs));
    });
    return counts;
  }

  async #count(queue: string, topic: LiveTopic, untilMs: number): Promise<DeadLetterCount> {
    let [count, isComplete] = [0, true];
    try {
      const written = await this.#deps.pages.ranges(topic, 'latest', undefined, 'committed');
      const backlogs = await redriveBacklogs(this.#deps, topic, queue);
      for (const backlog of backlogs) {
        const tally = await this.#tally(queue, backlog, untilMs);
        count += tally.count;
        isComplete &&= tally.to >= backlog.scan.end;
      }
      const hidden = hiddenDeadLettersWarning(
        backlogs.map(({ scan }) => scan),
        written,
      );
      if (hidden !== undefined) return { ...unknown(hidden), count };
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { ...unknown(error.message), count };
    }
    return isComplete ? { count, isComplete } : { ...UNFINISHED, count };
  }

  async #tally(queue: string, { scan, position }: RedriveBacklog, untilMs: number): Promise<Tally> {
    const nowMs = this.#deps.clock.monotonicMs();
    const key = `${scan.topicId} ${scan.partition} ${queue}`;
    const basis = `${scan.to} ${position.toCommit().metadata}`;
    const last = this.#tallies.get(key);
    const tally =
      last?.basis === basis && nowMs < last.expiresMs && last.to <= scan.end
        ? { ...last }
        : { basis, expiresMs: nowMs + TALLY_MS, to: scan.to, count: 0 };
    if (tally.to >= scan.end || nowMs >= untilMs) return tally;
    const visit = (record: ConsumedRecord): boolean => {
      const letter = parseDeadLetterHeaders(record);
      if (letter?.group === queue && !position.isSettled(record.offset, letter)) tally.count++;
      return true;
    };
    scan.to = tally.to;
    await this.#deps.scanner.scan(scan, { untilMs, visit });
    tally.to = scan.to;
    if (this.#tallies.size >= TALLIES_MAX) this.#tallies.clear();
    this.#tallies.set(key, tally);
    return tally;
  }
}

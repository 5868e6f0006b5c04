/** Lists and summarizes the records in a dead-letter topic, and looks them up by the original record that failed. */
import type { Clock } from '@relevo/base/ports';
import { parseDeadLetterHeaders, deadLetterErrorId } from '@relevo/client-core/work/dead-letter';
import type { DeadLetter } from '@relevo/client-core/work/dead-letter';
import { isRedriveId } from '@relevo/client-core/work/redrive-id';
import { RedrivePosition, matchesDeadLetterError } from '@relevo/client-core/work/redrive-position';
import type { LiveTopic } from '@relevo/controller/image';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { Caller } from '@relevo/services/core/caller';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import type { PartitionAddress } from '@relevo/services/core/topic-metadata-service';
import { maxEncodedRecordBytes } from '@relevo/services/relay/consumed-messages';
import { copyRecord } from '@relevo/services/relay/decoded-batches';
import { RECORD_PAGE_BYTES } from '../stateless/record-pager.ts';
import type { SchemaDecodedRecord, SchemaRecordCodec } from '../stateless/record-codec.ts';
import type { BrokerStatsCollector } from './broker-stats-collector.ts';
import {
  redriveBacklogs,
  redriveProgressGroupId,
  hiddenDeadLettersWarning,
} from './redrive-positions.ts';
import type { RedrivePositionsDeps } from './redrive-positions.ts';
import { deadLetterErrorFilterOf } from './redrive-batches.ts';
import type { RedriveSelection } from './redrive-batches.ts';
import type {
  PartitionScanRange,
  ThrottledPartitionScanner,
} from './throttled-partition-scanner.ts';

const SCAN_MS = 1_500;
const ERRORS_MAX = 500;
/**
 * Limit for the distinct error texts that a summary of dead letters counts. It is higher than the
 * number that the summary shows, so that a frequent error is found even if many rare ones precede
 * it.
 */
const COUNTED_ERRORS_MAX = 10_000;
const EXAMPLES_MAX = 5;
const ERROR_LENGTH_MAX = 500;

type Place = Pick<DeadLetter, 'topic' | 'partition' | 'offset'>;

interface ErrorSummary extends Pick<DeadLetter, 'group' | 'topic' | 'error'> {
  readonly errorId: string;
  count: number;
  firstMs: number;
  lastMs: number;
  readonly examples: Omit<Place, 'topic'>[];
}

/**
 * A dead letter that was found. Its topic, partition and offset give its place in the dead-letter
 * topic, not that of the original record.
 */
export type FoundDeadLetter = Omit<DeadLetter, 'headers' | 'reader'>;

interface SummaryRequest extends Pick<RedriveSelection, 'errorContains'> {
  readonly topic: string;
  readonly group?: string | undefined;
}

interface Summary {
  readonly errors: readonly ErrorSummary[];
  readonly groups: readonly {
    readonly group: string;
    readonly redriveId: string;
    readonly count: number;
  }[];
  readonly isComplete: boolean;
  readonly notes: readonly string[];
}

export type DeadLetterCursor = PartitionAddress & { readonly offset: number };

interface LettersRequest extends Omit<RedriveSelection, 'letters'> {
  readonly topic: string;
  readonly from: DeadLetterCursor | undefined;
  readonly limit: number;
  readonly reservation: MemoryReservation;
  readonly decode?: boolean;
}

interface LetterPage {
  readonly letters: { readonly letter: DeadLetter; readonly record: SchemaDecodedRecord }[];
  readonly next: DeadLetterCursor | undefined;
}

interface Waiting {
  readonly scans: readonly PartitionScanRange[];
  readonly isWaiting: (letter: DeadLetter, record: ConsumedRecord) => boolean;
  readonly hasAllPositions: boolean;
}

export interface DeadLetterReaderDeps extends RedrivePositionsDeps {
  readonly clock: Clock;
  readonly recordCodec: SchemaRecordCodec;
  readonly scanner: ThrottledPartitionScanner;
  readonly overview: BrokerStatsCollector;
}

export class DeadLetterReader {
  readonly #deps: DeadLetterReaderDeps;

  constructor(deps: DeadLetterReaderDeps) {
    this.#deps = deps;
  }

  /** Groups the unhandled dead letters by their exact error, the most frequent error first. */
  async summarize(caller: Caller, request: SummaryRequest): Promise<Summary> {
    const topic = await this.#deps.pages.open(caller, request.topic);
    const written = await this.#deps.pages.ranges(topic, 'latest', undefined, 'committed');
    const { scans, isWaiting, hasAllPositions } = await this.#unhandledLetterScope(
      topic,
      request.group,
    );
    const errors = new Map<string, ErrorSummary>();
    const totals = new Map<string, number>();
    const rest = await this.#each(scans, (letter, record) => {
      const { group, error } = letter;
      if (!error.includes(request.errorContains ?? '') || !isWaiting(letter, record)) return true;
      const { partition, offset, timestampMs } = record;
      totals.set(group, (totals.get(group) ?? 0) + 1);
      const errorId = deadLetterErrorId(letter);
      const key = errorId + group;
      const summary = errors.get(key) ?? {
        group,
        topic: letter.topic,
        error: error.slice(0, ERROR_LENGTH_MAX),
        errorId,
        count: 0,
        firstMs: timestampMs,
        lastMs: timestampMs,
        examples: [],
      };
      if (summary.count++ < EXAMPLES_MAX) summary.examples.push({ partition, offset });
      summary.firstMs = Math.min(summary.firstMs, timestampMs);
      summary.lastMs = Math.max(summary.lastMs, timestampMs);
      return errors.set(key, summary).size < COUNTED_ERRORS_MAX;
    });
    const notes: string[] = [];
    if (rest !== undefined)
      notes.push(
        `The summary reached its limit of time or errors at offset ${rest.to} of partition ${rest.partition}. Later offsets and partitions are not counted.`,
      );
    const hidden = hiddenDeadLettersWarning(scans, written);
    if (hidden !== undefined) notes.push(`There may be more: ${hidden}.`);
    if (errors.size > ERRORS_MAX)
      notes.push(`Only the ${ERRORS_MAX} most frequent of ${errors.size} errors are listed.`);
    if (!hasAllPositions)
      notes.push('A broker did not answer, so some of these may have been sent back or discarded.');
    return {
      errors: [...errors.values()].sort((a, b) => b.count - a.count).slice(0, ERRORS_MAX),
      groups: [...totals].map(([group, count]) => ({
        group,
        count,
        redriveId: redriveProgressGroupId(topic, group),
      })),
      isComplete: notes.length === 0,
      notes,
    };
  }

  /** Reads a page of a group's unhandled dead letters. */
  async read(caller: Caller, request: LettersRequest): Promise<LetterPage> {
    const { from, limit, reservation } = request;
    const topic = await this.#deps.pages.open(caller, request.topic, from?.topicId);
    const filter = deadLetterErrorFilterOf(request);
    const { scans, isWaiting } = await this.#unhandledLetterScope(topic, request.group);
    const unread = scans.slice(from?.partition);
    if (unread[0] !== undefined) unread[0].to = Math.max(unread[0].to, from?.offset ?? 0);
    const letters: LetterPage['letters'] = [];
    let bytes = 0;
    const rest = await this.#each(unread, (letter, found) => {
      if (
        !isWaiting(letter, found) ||
        (filter !== undefined && !matchesDeadLetterError(filter, letter))
      )
        return true;
      // The record is copied, because a view would keep its whole batch in memory.
      const record = copyRecord({ ...found, headers: letter.headers });
      letters.push({ letter: { ...letter, headers: record.headers }, record });
      bytes += maxEncodedRecordBytes(found);
      reservation.set(bytes);
      return letters.length < limit && bytes < RECORD_PAGE_BYTES;
    });
    const stored = letters.map(({ record }) => record);
    const decoded = await this.#deps.recordCodec.decode(caller, stored, request);
    const next = stored[decoded.length] ?? (rest && { ...rest, offset: rest.to });
    return {
      letters: letters.flatMap(({ letter }, at) =>
        decoded[at] ? { letter, record: decoded[at] } : [],
      ),
      next: next && { topicId: topic.id, partition: next.partition, offset: next.offset },
    };
  }

  async find(
    caller: Caller,
    name: string,
    origin: Place,
  ): Promise<{ readonly letters: readonly FoundDeadLetter[]; readonly isComplete: boolean }> {
    const { pages } = this.#deps;
    const topic = await pages.open(caller, name);
    const letters: FoundDeadLetter[] = [];
    const rest = await this.#each(
      await this.#wholeTopic(topic),
      ({ group, error, attempts, ...from }, { partition, offset }) => {
        const isIt =
          from.topic === origin.topic &&
          from.partition === origin.partition &&
          from.offset === origin.offset;
        if (isIt) letters.push({ group, error, attempts, topic: name, partition, offset });
        return letters.length < ERRORS_MAX;
      },
    );
    return { letters, isComplete: rest === undefined };
  }

  async #unhandledLetterScope(topic: LiveTopic, only: string | undefined): Promise<Waiting> {
    if (only !== undefined) {
      const backlogs = await redriveBacklogs(this.#deps, topic, only);
      return {
        scans: backlogs.map(({ scan }) => scan),
        isWaiting: (letter, { partition, offset }) =>
          letter.group === only && !backlogs[partition]?.position.isSettled(offset, letter),
        hasAllPositions: true,
      };
    }
    const { offsets, isComplete } = await this.#deps.overview.offsetsIn(topic.name);
    const positions = new Map(
      offsets
        .filter(({ group }) => isRedriveId(group))
        .map((at) => [
          `${at.partition} ${at.group}`,
          new RedrivePosition(topic.id, at, topic.history.timeline),
        ]),
    );
    return {
      scans: await this.#wholeTopic(topic),
      isWaiting: (letter, { partition, offset }) =>
        !positions
          .get(`${partition} ${redriveProgressGroupId(topic, letter.group)}`)
          ?.isSettled(offset, letter),
      hasAllPositions: isComplete,
    };
  }

  async #wholeTopic(topic: LiveTopic): Promise<PartitionScanRange[]> {
    const ranges = await this.#deps.pages.ranges(topic, 'earliest');
    return ranges.map((range) => ({ ...range, topicId: topic.id, to: range.from, bytes: 0 }));
  }

  /**
   * Calls `see` for each dead-letter record in the offset ranges `scans`, until `see` returns false
   * or time runs out. Returns the first range that was not read to its end, if any.
   */
  async #each(
    scans: readonly PartitionScanRange[],
    see: (letter: DeadLetter, record: ConsumedRecord) => boolean,
  ): Promise<PartitionScanRange | undefined> {
    const { clock, scanner } = this.#deps;
    const untilMs = clock.monotonicMs() + SCAN_MS;
    const visit = (record: ConsumedRecord): boolean => {
      const letter = parseDeadLetterHeaders(record);
      return letter === undefined || see(letter, record);
    };
    for (const scan of scans) if (!(await scanner.scan(scan, { untilMs, visit }))) break;
    return scans.find(({ to, end }) => to < end);
  }
}

/**
 * On the active controller, scans the object store for damage and starts repairs. Findings and
 * progress are saved in a periodic heartbeat object in the store, from which the next controller
 * resumes.
 */
import { createRateLimiter } from '@relevo/archive/rate-limit';
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { uuid } from '@relevo/base/ids';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import type { RestorePointChange } from '@relevo/controller/parts/archive';
import { ArchiveBrokerService } from '@relevo/rpc/gen/cluster/archive';
import { partitionPlace } from '@relevo/rpc/gen/cluster/archive-objects';
import type {
  ClusterHeartbeat,
  DamagedSpan,
  PartitionPlace,
} from '@relevo/rpc/gen/cluster/archive-objects';
import type { ArchiveDeps } from './archive-deps.ts';
import { absoluteTimestampAgeMs } from './archive-tasks.ts';
import type { ArchiveTask } from './archive-tasks.ts';
import { ArchiveDamagedRangeTracker } from './archive-damaged-range-tracker.ts';
import { archivePointerEdit } from './pointer-edits.ts';
import { readPartitionBackups, scrubBackupTails, scrubArchivedRecords } from './scrubbing.ts';
import type { ArchiveScrubResult } from './scrubbing.ts';

/** A cluster writes regular heartbeats to the object store, and counts as dead after missing this many. */
const MISSED_HEARTBEATS = 3;
const ASK_MS = 5000;
/** The cluster's status object in the object store is rewritten when the status changes, but at most this often. */
const HEARTBEAT_PAUSE_MS = 1000;
/** Each read of the damage scan counts as at least this size for its rate limit, since stores bill per request. */
const BLOCK_BYTES_MIN = 256 * 1024;

/** The most attempts to discard a damaged backup. An attempt fails if the leader commits an upload first. */
const DROP_TRIES = 5;

/** The progress and findings of the scan for damaged objects in this cluster's folder of the object store. */
interface State {
  readonly generation: string;
  readonly damage: ArchiveDamagedRangeTracker;
  damagedPoint: string;
  scrubBeganMs: number;
  scrubCursor: PartitionPlace | undefined;
  written?: ClusterHeartbeat;
}

export class ObjectStoreScrubber {
  readonly tasks: readonly ArchiveTask[];
  readonly #deps: ArchiveDeps;
  readonly #untilAllowed: (bytes: number) => Promise<void>;
  #loaded: State | undefined;
  #askedMs = 0;

  constructor(deps: ArchiveDeps) {
    this.#deps = deps;
    this.#untilAllowed = createRateLimiter(
      deps,
      () => deps.settings.current['archive.scrub.bytes.per.second'],
    );
    const task = (
      what: string,
      isDue: (state: State) => boolean,
      run: (state: State) => Promise<void>,
    ): ArchiveTask => ({
      what,
      isDue: () => this.#state !== undefined && isDue(this.#state),
      run: async () => this.#state && run(this.#state),
    });
    this.tasks = [
      {
        what: 'read the last heartbeat',
        isDue: () => deps.image().archive !== undefined && this.#state === undefined,
        run: () => this.#load(),
      },
      task(
        'write a heartbeat',
        (state) => this.#isHeartbeatDue(state),
        (state) => this.#writeHeartbeat(state),
      ),
      task(
        'scrub the store',
        (state) => this.#isScrubDue(state),
        (state) => this.#scrub(state),
      ),
      task(
        'ask the brokers for damage',
        () =>
          absoluteTimestampAgeMs(this.#deps, this.#askedMs) >=
          Math.min(this.#heartbeatMs, deps.settings.current['archive.gc.interval.ms']),
        () => this.#askBrokers(),
      ),
      task(
        'repair the store',
        ({ damage }) => damage.isDue,
        ({ damage }) => damage.repairAll(),
      ),
    ];
  }

  get problems(): string[] {
    const { damage, damagedPoint = '' } = this.#state ?? {};
    const problems = damage?.problems ?? [];
    if (damagedPoint === this.#lastPoint?.id)
      problems.push(
        `the last restore point, ${damagedPoint}, is damaged: make another with "relevo backup create"`,
      );
    return problems;
  }

  /** Whether leaders have yet to replace damaged uploads of tiered logs. */
  get isRepairing(): boolean {
    return this.#state?.damage.spans.some(({ isLost }) => !isLost) === true;
  }

  /** Drops the in-memory state, and stops any scan for damage. Call it when this is not the active controller. */
  forget(): void {
    this.#loaded = undefined;
  }

  /** Records offset ranges that brokers have failed to read from the object store. */
  noteUnreadable(spans: readonly DamagedSpan[]): void {
    this.#state?.damage.add(spans);
  }

  /** Records that a restore point is damaged, in its metadata or in the offset ranges `spans`. */
  async noteDamaged(pointId: string | undefined, spans: readonly DamagedSpan[]): Promise<void> {
    const state = this.#state ?? (await this.#load());
    // Check first that this is the right object store. In a wrong or unmounted one, all objects
    // look lost.
    await this.#deps.catalog.checkRegistered(state.generation);
    if (pointId !== undefined && pointId === this.#lastPoint?.id) state.damagedPoint = pointId;
    for (let left = spans, tries = 0; left.length > 0 && tries < DROP_TRIES; tries++)
      left = await this.#dropBackups(state.generation, left);
    state.damage.add(spans);
  }

  /** Clears a restore point's damage mark before it is verified again, as its objects may have been put back. */
  clearDamageMark(pointId: string): void {
    if (this.#state?.damagedPoint === pointId) this.#state.damagedPoint = '';
  }

  get #state(): State | undefined {
    return this.#loaded?.generation === this.#deps.image().archive?.generation
      ? this.#loaded
      : undefined;
  }

  get #lastPoint(): RestorePointChange | undefined {
    return [...this.#deps.image().points.values()].at(-1);
  }

  async #load(): Promise<State> {
    const { catalog, image, clock } = this.#deps;
    const { generation = 'none' } = image().archive ?? {};
    await catalog.checkRegistered(generation);
    const last = await catalog.lastHeartbeat(generation);
    this.#loaded = this.#state ?? {
      generation,
      damage: new ArchiveDamagedRangeTracker(this.#deps, generation, last?.damage ?? []),
      damagedPoint: last?.damagedPoint ?? '',
      scrubBeganMs: last?.scrubBeganMs ?? clock.wallMs(),
      scrubCursor: last?.scrubCursor,
    };
    return this.#loaded;
  }

  async #askBrokers(): Promise<void> {
    const { image, brokerCalls, clock } = this.#deps;
    this.#askedMs = clock.wallMs();
    const live = [...image().brokers.values()].filter(({ fenced }) => !fenced);
    // Ignore brokers that do not answer: this poll for damaged objects is repeated regularly.
    const answers = await Promise.allSettled(
      live.map(({ id }) =>
        brokerCalls.call(
          id,
          ArchiveBrokerService.describeUploads,
          {},
          timeoutPlusConnectLatency(this.#deps, ASK_MS),
        ),
      ),
    );
    for (const answer of answers)
      if (answer.status === 'fulfilled') this.noteUnreadable(answer.value.damage);
  }

  #isHeartbeatDue({ written, damage, damagedPoint }: State): boolean {
    if (written === undefined) return true;
    const hasNews =
      written.damage !== damage.spans ||
      written.damagedPoint !== damagedPoint ||
      written.aliveUntilMs - written.timeMs !== MISSED_HEARTBEATS * this.#heartbeatMs;
    return (
      absoluteTimestampAgeMs(this.#deps, written.timeMs) >=
      (hasNews ? HEARTBEAT_PAUSE_MS : this.#heartbeatMs)
    );
  }

  async #writeHeartbeat(state: State): Promise<void> {
    const { catalog, clock, image, random } = this.#deps;
    const { generation, scrubBeganMs, scrubCursor, damagedPoint, damage } = state;
    await catalog.checkRegistered(generation);
    const timeMs = Math.floor(clock.wallMs());
    const aliveUntilMs = timeMs + MISSED_HEARTBEATS * this.#heartbeatMs;
    const heartbeat = {
      timeMs,
      aliveUntilMs,
      scrubBeganMs,
      scrubCursor,
      damagedPoint,
      damage: damage.spans,
    };
    await catalog.putHeartbeat(
      { generation, round: image().archive?.round ?? 0 },
      heartbeat,
      random,
    );
    state.written = heartbeat;
  }

  #isScrubDue({ scrubCursor, scrubBeganMs }: State): boolean {
    const intervalMs = this.#deps.settings.current['archive.scrub.interval.ms'];
    return (
      intervalMs > 0 &&
      (scrubCursor !== undefined || absoluteTimestampAgeMs(this.#deps, scrubBeganMs) >= intervalMs)
    );
  }

  async #scrub(state: State): Promise<void> {
    const { clock, logger } = this.#deps;
    if (state.scrubCursor === undefined) state.scrubBeganMs = clock.wallMs();
    state.scrubCursor ??= partitionPlace();
    for await (const read of scrubArchivedRecords(this.#deps, state.scrubCursor)) {
      if (!(await this.#recordDamageAndThrottle(state, read))) return;
      state.scrubCursor = {
        topicId: read.topicId,
        partition: read.partition,
        offset: read.endOffset,
      };
    }
    const point = this.#lastPoint;
    const backups = point && (await readPartitionBackups(this.#deps, point));
    if (point && !backups) await this.noteDamaged(point.id, []);
    // Skip permanently deleted topics: their records may have been erased on purpose, which is not
    // damage.
    const live = backups?.filter(({ topicId }) =>
      this.#deps.image().storedTopics.has(uuid(topicId)),
    );
    for await (const read of scrubBackupTails(this.#deps, live ?? [])) {
      if (!this.#deps.image().points.has(point?.id ?? '')) break;
      if (!(await this.#recordDamageAndThrottle(state, read))) return;
    }
    state.scrubCursor = undefined;
    logger.info('scrubbed the store', {
      tookMs: absoluteTimestampAgeMs(this.#deps, state.scrubBeganMs),
    });
  }

  /** Records any damage that a read found, and waits for the rate limit. Returns whether to keep scanning. */
  async #recordDamageAndThrottle(state: State, read: ArchiveScrubResult): Promise<boolean> {
    if (read.problem !== '' && this.#state === state) {
      this.#deps.logger.warn('scrubbing has found damage in the store', { why: read.problem });
      await this.noteDamaged(this.#lastPoint?.id, [{ ...read, isLost: false }]);
    }
    await this.#untilAllowed(Math.max(BLOCK_BYTES_MIN, read.bytes));
    return this.#state === state && this.#isScrubDue(state);
  }

  /**
   * Invalidates the backups of the partitions with damaged ranges (`spans`), so that their leaders
   * upload them again. For a tiered log, only the newest records are uploaded again. Returns the
   * ranges that need another attempt, because a leader committed an upload at the same time.
   */
  async #dropBackups(generation: string, spans: readonly DamagedSpan[]): Promise<DamagedSpan[]> {
    const image = this.#deps.image();
    const byPartition = new Map(spans.map((span) => [`${span.topicId}-${span.partition}`, span]));
    const proposals = [...byPartition.values()].map(({ topicId: id, partition }) => {
      const topicId = uuid(id);
      const { isTiered } = archivePointerOf(image, topicId, partition);
      const dropped = isTiered ? {} : { manifest: undefined, bytes: 0 };
      return { ...archivePointerEdit(image, topicId, partition, dropped), generation };
    });
    await this.#deps.controller.execute({ kind: 'commitPointers', proposals });
    return spans.filter(({ topicId, partition }) => {
      const { manifest, isTiered } = archivePointerOf(this.#deps.image(), uuid(topicId), partition);
      return manifest !== undefined && !isTiered;
    });
  }

  get #heartbeatMs(): number {
    return this.#deps.settings.current['archive.heartbeat.interval.ms'];
  }
}

/**
 * Schedules the syncs ("rounds") that copy schemas from the source's registry. A record is mirrored
 * only after a sync that began after it was written, so it never arrives before its schema. Slow
 * syncs are followed by longer pauses, to limit the load on the registry. While syncs fail or are
 * slow, records without a schema id are mirrored without waiting.
 *
 * Most mirrors of a Relevo source have no schemas, and must not pay for them with lag. So records do
 * not wait for that source's own registry until this cluster has a schema. Moments wait instead.
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { CompressionCodecs } from '@relevo/record/compression';
import { MirrorPeersService as methods } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { BrokerCalls } from './broker-services.ts';
import { mirrorCoordinatorId } from './mirror-link.ts';
import type { MirrorLink } from './mirror-link.ts';
import type { SchemaSync } from './schema-sync.ts';
import { firstOffsetNeedingSchema } from './schema-use.ts';
import { isOwnRegistry } from './source-registry.ts';

/**
 * The pause between two rounds of copying schemas from the source's registry. It is `perRoundMs`
 * times the duration of a round, limited by `minMs` and `maxMs`, so that the registry is normally
 * busy for at most a tenth of the time.
 */
const PAUSE = { perRoundMs: 9, minMs: 1_000, maxMs: 30_000 };
const DEADLINE_MS = 120_000;
/** If copying schemas takes longer than this, records that have no schema id are mirrored without waiting. */
const LATE_AFTER_MS = 5_000;

interface SchemaSyncSchedulerDeps extends Pick<InjectableIoPorts, 'clock' | 'timers'> {
  readonly nodeId: BrokerId;
  readonly image: () => ClusterImage;
  readonly brokerCalls: BrokerCalls;
  readonly codecs: CompressionCodecs;
  readonly schemaCopy: SchemaSync;
}

export class SchemaSyncScheduler {
  readonly #link: MirrorLink;
  readonly #deps: SchemaSyncSchedulerDeps;
  readonly #turns = new Semaphore(1);
  readonly #requests = new Semaphore(1);
  #nextRequest: Promise<readonly string[]> | undefined;
  #next: Promise<readonly string[]> | undefined;
  #last: Promise<readonly string[]> | undefined;
  #lastTookMs = 0;
  #endedMs = -Infinity;
  #pauseMs = 0;
  #isLate = false;
  #isProbing = false;
  /** Whether a sync has succeeded that began after the last record was mirrored without waiting. */
  #hasSyncedEarlyRecords = false;

  constructor(link: MirrorLink, deps: SchemaSyncSchedulerDeps) {
    this.#link = link;
    this.#deps = deps;
  }

  /**
   * Waits until all schemas that the source had before this call are copied. Returns any warnings.
   */
  next(): Promise<readonly string[]> {
    if (this.#link.registry === undefined) return this.#deps.schemaCopy.copy(this.#link);
    return this.#coordinator === this.#deps.nodeId
      ? this.#runNextSyncLocally()
      : this.#nextAtCoordinator();
  }

  get #coordinator(): BrokerId {
    return mirrorCoordinatorId(this.#deps.image()) ?? this.#deps.nodeId;
  }

  /** Runs the next schema sync on this broker. Rejects if another broker has become the mirror's coordinator. */
  #runNextSyncLocally(): Promise<readonly string[]> {
    const { timers, nodeId } = this.#deps;
    this.#next ??= this.#turns.run(async () => {
      // Sleep in short steps: `#waitMs` drops when an operator asks to make the topics writable.
      while (this.#waitMs > 0) await sleep(timers, Math.min(this.#waitMs, PAUSE.minMs));
      this.#next = undefined;
      if (this.#coordinator === nodeId) return (this.#last = this.#round());
      throw new ApiError(
        'NOT_COORDINATOR',
        `another broker now copies the schemas of mirror "${this.#link.name}"`,
      );
    });
    return this.#next;
  }

  #nextAtCoordinator(): Promise<readonly string[]> {
    const [{ brokerCalls }, { name }] = [this.#deps, this.#link];
    this.#nextRequest ??= this.#requests.run(async () => {
      this.#nextRequest = undefined;
      await brokerCalls.call(this.#coordinator, methods.copySchemas, { name }, DEADLINE_MS);
      return [];
    });
    return this.#nextRequest;
  }

  /**
   * Waits for the next schema sync, and returns true. When syncs begin to fail or be slow, it
   * returns false once, so that the caller can go on with the records that need no schema.
   */
  nextInTime(): Promise<boolean> {
    const done = this.next().then(() => true);
    if (this.#isLate) return done;
    const late = sleep(this.#deps.timers, LATE_AFTER_MS).then(() => false);
    return Promise.race([done.catch(() => false), late]).then((isDone) => {
      this.#isLate ||= !isDone;
      return isDone;
    });
  }

  /**
   * Returns the offset up to which the fetched `batches` may be appended. Normally that is
   * `copiedTo`: the schemas of all earlier records have been copied. If schema syncs are slow,
   * appends may go on until a batch needs a schema. The same holds for compacted topics, which
   * cannot fail over consistently if the source compacts records before they are copied.
   */
  async limitOf(batches: Uint8Array, copiedTo: number, isCompacted: boolean): Promise<number> {
    if (this.#skipsWait) return Infinity;
    if (copiedTo === Infinity || !(this.#isLate || isCompacted)) return copiedTo;
    if (this.#isLate && !this.#isProbing) void this.#probe();
    return Math.max(copiedTo, await firstOffsetNeedingSchema(batches, this.#deps.codecs));
  }

  /** Waits for the schemas of a moment that was just read, as far as its records may not have waited for them. */
  async beforeMoment(): Promise<void> {
    if (!isOwnRegistry(this.#link.registry) || this.#hasSyncedEarlyRecords) return;
    // A sync that fails holds up the records that need a schema from now on, and so their moments.
    await (this.#skipsWait ? this.next() : this.next().catch(() => undefined));
  }

  /**
   * How far even a copy that keeps up may be behind. At each sync it gets the records that it saw
   * after the one before. Only the mirror's coordinator knows this.
   */
  get lagMs(): number {
    return this.#skipsWait ? 0 : 2 * (this.#pauseMs + this.#lastTookMs);
  }

  get #skipsWait(): boolean {
    return isOwnRegistry(this.#link.registry) && this.#deps.image().registrySize === 0;
  }

  /** Tests whether schema syncs work again. Errors are ignored, since the mirror's coordinator reports them. */
  async #probe(): Promise<void> {
    this.#isProbing = true;
    this.#isLate = await this.next().then(
      () => false,
      () => true,
    );
    this.#isProbing = false;
  }

  /** Returns the warnings of the last schema sync, or waits for the next sync if that is due soon. */
  recent(): Promise<readonly string[]> {
    return this.#waitMs > PAUSE.minMs && this.#last !== undefined ? this.#last : this.next();
  }

  /**
   * The time until schemas may be copied again. During a promotion the shortest pause applies,
   * because producers are stopped until it completes.
   */
  get #waitMs(): number {
    const { clock, image } = this.#deps;
    const topics = topicsOfMirror(image(), this.#link.name);
    const isUrgent = topics.some(({ phase }) => phase === 'promoting');
    return this.#endedMs + (isUrgent ? PAUSE.minMs : this.#pauseMs) - clock.monotonicMs();
  }

  async #round(): Promise<readonly string[]> {
    const { clock, schemaCopy } = this.#deps;
    const beganMs = clock.monotonicMs();
    const doRecordsWait = !this.#skipsWait;
    try {
      const warnings = await schemaCopy.copy(this.#link);
      this.#hasSyncedEarlyRecords = doRecordsWait;
      return warnings;
    } finally {
      this.#endedMs = clock.monotonicMs();
      // The pause before the next schema sync is proportional to this sync's duration. Time spent
      // on new schemas is excluded: more of them pile up in a longer pause, so the pauses would
      // keep growing. The shorter of the last two durations is used, to ignore an outlier.
      const tookMs = this.#endedMs - beganMs - schemaCopy.subjectsMsOf(this.#link);
      const pauseMs = PAUSE.perRoundMs * Math.min(tookMs, this.#lastTookMs);
      this.#pauseMs = Math.min(Math.max(pauseMs, PAUSE.minMs), PAUSE.maxMs);
      this.#lastTookMs = tookMs;
    }
  }
}

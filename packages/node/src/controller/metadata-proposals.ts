/**
 * Turns commands into committed records, on the active controller.
 *
 * A command is decided at once, on an image that contains all earlier decisions, committed or not
 * (the speculative image). Its answer waits until its records are committed. While an entry is
 * being committed, further decisions collect for the next entry.
 *
 * A decision about many partitions is made in slices (`controller/src/sweep.ts`). Each slice is committed
 * before the next is decided, so no node has to handle them all in one turn of its event loop. Other
 * commands wait meanwhile, in their order, so the log has the same records as without the pauses.
 *
 * Invariant K3 demands that only a controller whose leadership is confirmed answers. That includes
 * refusals, and decisions that change nothing. So such an answer waits until
 * everything it is based on is committed ("the topic exists" is only true once the topic does), and
 * until a majority confirms that this node was still the leader after the request arrived: a
 * controller that was cut off or frozen may have stale metadata.
 *
 * If leadership or a proposal is lost, the speculative image is dropped: all waiting callers get
 * NOT_CONTROLLER, which means that the outcome is unknown, and `lost` is called.
 */
import { assert } from '@relevo/base/assert';
import { concatBytes } from '@relevo/base/bytes';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { LogIndex } from '@relevo/base/ids';
import { logIndex } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type {
  ControllerAnswerOf,
  ClusterDefaults,
  ControllerCommandKind,
  ControllerCommandOf,
  ControllerDecision,
} from '@relevo/controller/commands';
import { decideCommandInSlices } from '@relevo/controller/decide';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataRecord } from '@relevo/controller/records';
import { replayMetadataRecords } from '@relevo/controller/replay';
import { encodeMetadataRecords } from '../metadata/record-codec.ts';

/** The maximum size of a metadata log entry. Only a change that must be atomic can exceed it. */
export const METADATA_ENTRY_BYTES_MAX: number = 1024 * 1024;
/**
 * The most batches of metadata changes that Raft is replicating at a time. Further changes are
 * collected for the next batch.
 */
const IN_FLIGHT_MAX = 2;
/** The metadata records of a non-atomic change are encoded this many at a time, and then packed into entries. */
const RECORDS_PER_PART = 500;

export interface MetadataProposalsDeps {
  readonly timers: Timers;
  readonly defaults: ClusterDefaults;
  /** Resolves when the entry is committed and applied to the committed image of this node. */
  readonly propose: (data: Uint8Array) => Promise<LogIndex>;
  /**
   * Asks a majority of the voters to confirm that this node is still the Raft leader, or rejects
   * with an ApiError. With `awaitsHeartbeat`, it waits for the next regular Raft heartbeat instead
   * of sending extra messages.
   */
  readonly confirm: (awaitsHeartbeat?: boolean) => Promise<void>;
  readonly committed: () => ClusterImage;
  /** Called when a proposal has failed, after all waiting callers have been rejected. */
  readonly lost: (reason: string) => void;
}

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: ApiError) => void;
}

/** The metadata records that one controller command has produced. */
interface Unit {
  readonly records: readonly MetadataRecord[];
  readonly atomic: boolean;
}

interface Batch {
  readonly units: Unit[];
  readonly waiters: Waiter[];
}

export class MetadataProposals {
  readonly #deps: MetadataProposalsDeps;
  /**
   * The image with all decisions so far, committed or not; undefined unless this controller is
   * active.
   */
  #speculative: ClusterImage | undefined;
  #open: Batch = { units: [], waiters: [] };
  readonly #inFlight = new Set<Batch>();
  #flushing = false;
  /** Whether new commands must queue, because a long command is in progress or earlier ones are still queued. */
  #isBusy = false;
  readonly #queued: Waiter[] = [];
  /** Rises with each `begin` and `end`, so that late results from an earlier term are ignored. */
  #generation = 0;

  constructor(deps: MetadataProposalsDeps) {
    this.#deps = deps;
  }

  get active(): boolean {
    return this.#speculative !== undefined;
  }

  /** The image with all decisions so far, committed or not. */
  speculative(): ClusterImage {
    assert(this.#speculative !== undefined, 'only an active controller has a speculative image');
    return this.#speculative;
  }

  /** Starts accepting controller commands, once this node is the Raft leader. `image` is the committed metadata. */
  begin(image: ClusterImage): void {
    assert(!this.active, 'an active controller does not begin again');
    this.#generation++;
    this.#speculative = image;
  }

  /** Stops accepting controller commands, and rejects the pending ones with NOT_CONTROLLER. */
  end(reason: string): void {
    if (!this.active) return;
    this.#speculative = undefined;
    this.#generation++;
    const batches = [...this.#inFlight, this.#open];
    this.#inFlight.clear();
    this.#open = { units: [], waiters: [] };
    this.#flushing = false;
    this.#isBusy = false;
    const error = outcomeUnknown(reason);
    for (const waiter of this.#queued.splice(0)) waiter.reject(error);
    for (const { waiters } of batches) for (const waiter of waiters) waiter.reject(error);
  }

  /**
   * Runs a controller command, and resolves with its result once its metadata records are
   * committed. Rejects with an ApiError that says why the command was refused, or with
   * NOT_CONTROLLER.
   */
  async execute<Kind extends ControllerCommandKind>(
    command: ControllerCommandOf<Kind> & { readonly kind: Kind },
  ): Promise<ControllerAnswerOf<Kind>> {
    if (!this.active) {
      throw new ApiError('NOT_CONTROLLER', 'this node is not the active controller');
    }
    const generation = this.#generation;
    if (this.#isBusy) {
      await new Promise<void>((resolve, reject) => this.#queued.push({ resolve, reject }));
      this.#checkGeneration(generation);
    }
    const slices = decideCommandInSlices<Kind>(this.speculative(), command, this.#deps.defaults);
    let next;
    let proposed = 0;
    try {
      for (next = slices.next(); next.done !== true; next = slices.next()) {
        this.#isBusy = true;
        const records = next.value.slice(proposed);
        proposed += records.length;
        if (records.length > 0) await this.#add({ records, atomic: false });
        await nextTurn(this.#deps.timers);
        this.#checkGeneration(generation);
      }
    } catch (refusal) {
      if (generation !== this.#generation) throw refusal;
      this.#admitNext();
      await this.#awaitCommitAndLeadership();
      throw refusal;
    }
    this.#admitNext();
    const records = next.value.records.slice(proposed);
    if (records.length > 0) await this.#add({ ...next.value, records });
    // The `activate` command, which a newly elected controller runs, does not wait for the quorum
    // to confirm its leadership: no caller needs an answer, and waiting would delay the failover.
    else if (command.kind !== 'activate') await this.#awaitCommitAndLeadership();
    return next.value.response;
  }

  /** Queues records for the metadata log, and resolves when they are committed. Later commands see them at once. */
  #add({
    records,
    atomic,
    splits = [],
  }: Omit<ControllerDecision<unknown>, 'response'>): Promise<void> {
    const image = this.speculative();
    const at = { index: logIndex(image.index + 1), term: image.term };
    this.#speculative = replayMetadataRecords(image, records, at).image;
    for (const [part, from] of [0, ...splits].entries())
      this.#open.units.push({ records: records.slice(from, splits[part]), atomic });
    return this.#join(this.#open);
  }

  /** Starts the next queued controller command, if there is one. */
  #admitNext(): void {
    const waiter = this.#queued.shift();
    this.#isBusy = waiter !== undefined;
    waiter?.resolve();
  }

  #checkGeneration(generation: number): void {
    if (generation !== this.#generation) throw outcomeUnknown('it lost leadership meanwhile');
  }

  /**
   * Asks a majority of the voters to confirm that this node is still the Raft leader (invariant
   * K3), or rejects with an ApiError. Calls in the same event-loop turn share one round of
   * messages. With `awaitsHeartbeat`, it waits for the next regular Raft heartbeat instead.
   */
  async confirmed(awaitsHeartbeat = false): Promise<void> {
    const generation = this.#generation;
    if (!this.active) {
      throw new ApiError('NOT_CONTROLLER', 'this node is not the active controller');
    }
    try {
      await this.#deps.confirm(awaitsHeartbeat);
    } catch (error) {
      throw error instanceof ApiError
        ? error
        : new ApiError('NOT_CONTROLLER', errorMessageOf(error));
    }
    this.#checkGeneration(generation);
  }

  /**
   * Resolves when all decisions so far are committed, and a majority of voters has confirmed, after
   * this call, that this node is still the active controller.
   */
  async #awaitCommitAndLeadership(): Promise<void> {
    // If a log entry is about to be replicated, its commit will prove that this node is still the
    // Raft leader, so just wait for it. An entry that is already being replicated is no such proof:
    // the voters may have acknowledged it earlier, and elected another leader since.
    if (this.#open.units.length > 0) return this.#join(this.#open);
    const last = [...this.#inFlight].at(-1);
    await Promise.all([last === undefined ? undefined : this.#join(last), this.confirmed()]);
  }

  #join(batch: Batch): Promise<void> {
    return new Promise((resolve, reject) => {
      batch.waiters.push({ resolve, reject });
      this.#scheduleFlush();
    });
  }

  /**
   * If no decision is pending, replaces the speculative image (the metadata including uncommitted
   * decisions) with the committed image. The two are equal then, so this saves memory.
   */
  #resetSpeculativeImage(): void {
    const mine = this.#speculative;
    if (mine === undefined || this.#inFlight.size > 0 || this.#open.units.length > 0) return;
    const committed = this.#deps.committed();
    const same =
      committed.nextBrokerEpoch === mine.nextBrokerEpoch &&
      committed.nextProducerId === mine.nextProducerId &&
      committed.topicsById.size === mine.topicsById.size &&
      committed.brokers.size === mine.brokers.size;
    assert(same, 'the speculative image equals the committed one', { index: committed.index });
    this.#speculative = committed;
  }

  /**
   * Schedules the proposal of the collected decisions. It is deferred, so that all decisions of
   * this event-loop turn go into one entry.
   */
  #scheduleFlush(): void {
    if (this.#flushing || this.#open.units.length === 0) return;
    if (this.#inFlight.size >= IN_FLIGHT_MAX) return;
    this.#flushing = true;
    const generation = this.#generation;
    this.#deps.timers.soon(() => {
      if (generation !== this.#generation) return;
      this.#flushing = false;
      this.#flush(generation);
    });
  }

  #flush(generation: number): void {
    const batch = this.#open;
    this.#open = { units: [], waiters: [] };
    this.#inFlight.add(batch);
    // The batched metadata changes may need several log entries. Wait until all are committed.
    const proposals = entriesOf(batch.units).map((data) => this.#deps.propose(data));
    Promise.all(proposals).then(
      () => {
        if (generation !== this.#generation) return;
        this.#inFlight.delete(batch);
        this.#resetSpeculativeImage();
        for (const waiter of batch.waiters) waiter.resolve();
        this.#scheduleFlush();
      },
      (error: unknown) => {
        if (generation !== this.#generation) return;
        this.end(errorMessageOf(error));
        this.#deps.lost(errorMessageOf(error));
      },
    );
  }
}

const outcomeUnknown = (reason: string): ApiError =>
  new ApiError(
    'NOT_CONTROLLER',
    `this node is no longer the active controller (${reason}): it is unknown whether the request was ` +
      'carried out; ask the new one',
  );

/**
 * Encodes the controller's decisions into as few log entries as the size limit allows. A decision
 * that is not atomic may span entries, because every prefix of its records leaves the metadata
 * valid.
 */
function entriesOf(units: readonly Unit[]): Uint8Array[] {
  const entries: Uint8Array[][] = [];
  let room = 0;
  for (const { records, atomic } of units) {
    for (const part of atomic
      ? [encodeMetadataRecords(records)]
      : partsOf(records, RECORDS_PER_PART)) {
      if (part.length > room || entries.length === 0) {
        entries.push([]);
        room = METADATA_ENTRY_BYTES_MAX;
      }
      entries.at(-1)?.push(part);
      room -= part.length;
    }
  }
  return entries.map(concatBytes);
}

/** Encodes records in groups of `count`. A group that is too large for one log entry is encoded record by record. */
function* partsOf(records: readonly MetadataRecord[], count: number): Iterable<Uint8Array> {
  for (let from = 0; from < records.length; from += count) {
    const some = records.slice(from, from + count);
    const part = encodeMetadataRecords(some);
    if (part.length <= METADATA_ENTRY_BYTES_MAX || count === 1) yield part;
    else yield* partsOf(some, 1);
  }
}

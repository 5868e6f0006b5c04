/**
 * Tells the active controller the sizes and write rates of the replicas here, the free space, and
 * the copy progress of reassignments. A new controller gets everything, and then only what has
 * changed. Reports are small, separate RPCs, sent one at a time, so that they delay no heartbeat.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type { Clock, Disk, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import type { ReplicaLoad } from '@relevo/controller/brokers/cluster-load';
import type { ClusterImage } from '@relevo/controller/image';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import type {
  CopyProgress,
  ReportLoadRequest,
  ReportLoadResponse,
  ReplicaLoad as WireLoad,
} from '@relevo/rpc/gen/cluster/load';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { Partition } from './partition.ts';

const INTERVAL_MS = 1000;
/**
 * Free disk space is reported to the controller at this interval even if no replica has changed.
 */
const QUIET_MS = 5000;
const REPLICAS_PER_REQUEST = 2000;
/** Write rates are averages over about this time. */
const RATE_WINDOW_MS = 10_000;
/**
 * A log that keeps growing is reported to the controller again when its size has changed by this
 * fraction, or its write rate by `RATE_STEP`.
 */
const SIZE_STEP = 0.01;
const RATE_STEP = 0.25;
/** An idle replica's average write rate is tracked until it decays below this, as writes may come in bursts. */
const QUIET_BYTES_PER_SECOND = 100;

export interface BrokerLoadReporterDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly disk: Disk;
  readonly directory: LogDirectory;
  readonly image: () => ClusterImage;
  readonly localId: BrokerId;
  /** This broker's epoch. Undefined until the broker has registered and has opened its existing logs. */
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly replicas: Pick<LocalReplicaRegistry, 'values' | 'takeChanged'>;
  readonly copies: () => readonly CopyProgress[];
  /** Sends a load report to the active controller. Rejects if the outcome is unknown. */
  readonly send: (request: ReportLoadRequest) => Promise<ReportLoadResponse>;
}

interface Measured {
  bytes: number;
  writeBytesPerSecond: number;
  /** The size and write rate that were last sent to the controller. */
  sent: ReplicaLoad | undefined;
}

type Changes = Map<string, { topicId: string; replicas: WireLoad[]; gone: number[] }>;

export class BrokerLoadReporter {
  readonly #deps: BrokerLoadReporterDeps;
  readonly #measured = new Map<Partition, Measured>();
  /** The idle replicas whose average write rate has not decayed to zero yet. */
  readonly #decaying: Partition[] = [];
  #measuredMs = 0;
  #sequence = 0;
  /**
   * The last report that reached the controller. If undefined, the next report lists all replicas
   * again.
   */
  #last: { readonly term: number; readonly atMs: number; readonly copies: number } | undefined;
  #timer: TimerHandle | undefined;
  #closed = false;

  constructor(deps: BrokerLoadReporterDeps) {
    this.#deps = deps;
  }

  start(): void {
    if (this.#closed) return;
    this.#timer = this.#deps.timers.after(INTERVAL_MS, () => {
      this.#report()
        .catch((error: unknown) => {
          this.#last = undefined;
          this.#deps.logger.debug('could not report the load', { error: errorMessageOf(error) });
        })
        .finally(() => this.start());
    });
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  async #report(): Promise<void> {
    const { clock, disk, directory, localId: brokerId } = this.#deps;
    const { term } = this.#deps.image();
    const brokerEpoch = this.#deps.brokerEpoch();
    if (brokerEpoch === undefined) return;
    const atMs = clock.monotonicMs();
    const last = this.#last?.term === term ? this.#last : undefined;
    const pages = this.#measureReplicas(atMs, last === undefined);
    const copies = this.#deps.copies();
    const isQuiet = pages[0]?.size === 0 && copies.length === 0 && last?.copies === 0;
    if (isQuiet && atMs - last.atMs < QUIET_MS) return;
    const { freeBytes, reserveBytes } = directory.space;
    const space = { diskBytes: disk.capacityBytes(directory.root), freeBytes, reserveBytes };
    this.#last = undefined;
    for (const [page, changes] of pages.entries()) {
      const hasMore = page < pages.length - 1;
      const { startOver } = await this.#deps.send({
        brokerId,
        brokerEpoch,
        sequence: ++this.#sequence,
        ...space,
        hasMore,
        isFirst: last === undefined && page === 0,
        copies: hasMore ? [] : copies,
        topics: [...changes.values()],
      });
      if (startOver || this.#closed) return;
    }
    this.#last = { term, atMs, copies: copies.length };
  }

  /**
   * Measures the size and write rate of the replicas. Returns the changes that the controller does
   * not know yet, split into one or more reports.
   */
  #measureReplicas(nowMs: number, isFirst: boolean): readonly Changes[] {
    const elapsedMs = nowMs - this.#measuredMs;
    this.#measuredMs = nowMs;
    const changed: [Partition, Measured][] = [];
    const gone: Partition[] = [];
    const { replicas } = this.#deps;
    const recent = new Set([...this.#decaying.splice(0), ...replicas.takeChanged()]);
    for (const partition of isFirst ? new Set([...recent, ...replicas.values()]) : recent) {
      if (!partition.isOpen || partition.failure !== undefined) {
        if (this.#measured.delete(partition)) gone.push(partition);
        continue;
      }
      const bytes = partition.log.sizeBytes;
      let known = this.#measured.get(partition);
      if (known === undefined) {
        known = { bytes, writeBytesPerSecond: 0, sent: undefined };
        this.#measured.set(partition, known);
      }
      if (partition.activity !== 'active') {
        if (bytes !== known.bytes || known.writeBytesPerSecond >= QUIET_BYTES_PER_SECOND)
          this.#decaying.push(partition);
        else known.writeBytesPerSecond = 0;
      }
      if (measure(known, bytes, elapsedMs) || isFirst) changed.push([partition, known]);
    }
    const pages: Changes[] = [];
    let page: Changes = new Map();
    let count = 0;
    const entryOf = (topicId: string): { replicas: WireLoad[]; gone: number[] } => {
      if (++count % REPLICAS_PER_REQUEST === 0) {
        pages.push(page);
        page = new Map();
      }
      return page.getOrInsertComputed(topicId, () => ({ topicId, replicas: [], gone: [] }));
    };
    // List removals first: a replica that was removed and then re-created appears in both lists.
    for (const { topicId, number } of gone) entryOf(topicId).gone.push(number);
    for (const [{ topicId, number }, known] of changed) {
      const { bytes, writeBytesPerSecond } = known;
      known.sent = { bytes, writeBytesPerSecond };
      entryOf(topicId).replicas.push({ partition: number, bytes, writeBytesPerSecond });
    }
    return [...pages, page];
  }
}

/** Updates a log's size and write rate. Returns whether they have changed enough to report to the controller. */
function measure(known: Measured, bytes: number, elapsedMs: number): boolean {
  const grown = bytes - known.bytes;
  known.bytes = bytes;
  // Update the write rate only if the log has not shrunk. After retention or compaction, the change
  // in size does not tell how much was written.
  if (grown >= 0) {
    const before = known.writeBytesPerSecond * RATE_WINDOW_MS;
    known.writeBytesPerSecond = Math.floor((before + 1000 * grown) / (RATE_WINDOW_MS + elapsedMs));
  }
  const { sent, writeBytesPerSecond: rate } = known;
  return (
    sent === undefined ||
    Math.abs(bytes - sent.bytes) > (grown === 0 ? 0 : SIZE_STEP * sent.bytes) ||
    Math.abs(rate - sent.writeBytesPerSecond) > RATE_STEP * sent.writeBytesPerSecond
  );
}

/**
 * Checks that the data directory can be made durable: a small write and an fsync now and then,
 * unless the log has just synced something. Heartbeats report the result, because otherwise a
 * broker with a hanging or failing disk looks healthy.
 *
 * Only one fsync runs at a time; if it hangs, its duration so far is reported. After a failed fsync
 * the disk is not trusted until the process restarts (invariant L3). A full disk is not a failure,
 * nor is a lack of file descriptors.
 *
 * Open files of a deleted directory can still be written and synced, so its existence is checked
 * too.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { DiskError } from '@relevo/base/ports';
import type { Clock, Disk, DiskFile, Logger } from '@relevo/base/ports';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import { writeFileOffEventLoop } from '@relevo/log/files/checkpoint-file';

/** How long a successful fsync counts as proof that the disk is healthy. */
const FRESH_MS = 500;
const FILE_NAME = 'heartbeat';

export interface DiskHealthCheckDeps extends OverloadTimeoutScalerDeps {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly logger: Logger;
}

export class DiskHealthCheck {
  readonly #deps: DiskHealthCheckDeps;
  readonly #directory: string;
  readonly #path: string;
  #file: DiskFile | undefined;
  #count = 0;
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #lastTookMs = 0;
  #beganAtMs: number | undefined;
  #failed = false;
  #closed = false;

  constructor(deps: DiskHealthCheckDeps, options: { readonly directory: string }) {
    this.#deps = deps;
    this.#directory = options.directory;
    this.#path = `${options.directory}/${FILE_NAME}`;
  }

  /**
   * Records that another component has just synced a file in the data directory, which counts as a
   * successful check.
   */
  synced(tookMs: number): void {
    this.#checkedAtMs = this.#deps.clock.monotonicMs();
    this.#lastTookMs = tookMs;
  }

  /**
   * Returns how long the latest fsync took, or has taken so far, in ms. Returns -1 if an fsync has
   * failed or the data directory is gone. Also starts a test fsync if there was no recent one.
   */
  syncMs(): number {
    if (this.#failed || this.#isGone()) return -1;
    const nowMs = this.#deps.clock.monotonicMs();
    const lastMs = this.#diskTimeMs(this.#checkedAtMs - this.#lastTookMs, this.#lastTookMs);
    if (this.#beganAtMs !== undefined) {
      return Math.max(lastMs, this.#diskTimeMs(this.#beganAtMs, nowMs - this.#beganAtMs));
    }
    if (nowMs - this.#checkedAtMs >= FRESH_MS && !this.#closed) void this.#writeAndSync(nowMs);
    return this.#failed ? -1 : lastMs;
  }

  /**
   * Returns the duration of an fsync without the time for which this process stalled. A stalled
   * process sees the end of an fsync late, which is not the fault of the disk. Later stalls do not
   * count: they would make an idle broker's disk look quicker than that of its busy peers.
   */
  #diskTimeMs(beganMs: number, tookMs: number): number {
    const stalledMs = this.#deps.localHealth?.stalledMs(beganMs, beganMs + tookMs) ?? 0;
    return Math.ceil(Math.max(0, tookMs - stalledMs));
  }

  /** Times a small write without fsync, to estimate how long a synchronous write would block the event loop. */
  async writeMs(): Promise<number> {
    const { clock } = this.#deps;
    if (this.#failed || this.#file === undefined) return 0;
    const beganMs = clock.monotonicMs();
    // Ignore errors here. The next regular disk check repeats this write, and reports them.
    await this.#write().catch(() => undefined);
    return clock.monotonicMs() - beganMs;
  }

  #write(): Promise<void> {
    this.#file ??= this.#deps.disk.open(this.#path, 'create');
    return writeFileOffEventLoop(this.#file, Uint8Array.of(this.#count++ & 255), 0);
  }

  close(): void {
    this.#closed = true;
    this.#file?.close();
    this.#file = undefined;
  }

  #isGone(): boolean {
    const { disk, logger } = this.#deps;
    if (this.#closed || disk.exists(this.#directory)) return false;
    this.#failed = true;
    logger.error('the data directory is gone: this broker stays fenced until it is restarted', {
      directory: this.#directory,
      do: 'it was deleted, moved or unmounted while the broker was running: bring it back if you can, then restart the broker',
    });
    return true;
  }

  async #writeAndSync(nowMs: number): Promise<void> {
    const { clock, logger } = this.#deps;
    this.#beganAtMs = nowMs;
    try {
      await this.#write();
      await this.#file?.datasync();
      this.synced(clock.monotonicMs() - nowMs);
    } catch (error) {
      if (error instanceof DiskError && (error.code === 'FULL' || error.lacksDescriptors)) {
        this.synced(clock.monotonicMs() - nowMs);
      } else if (!this.#closed) {
        this.#failed = true;
        logger.error('an fsync failed: this broker stays fenced until it is restarted', {
          path: this.#path,
          error: errorMessageOf(error),
        });
      }
    } finally {
      this.#beganAtMs = undefined;
    }
  }
}

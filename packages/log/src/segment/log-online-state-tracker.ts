/**
 * Whether a log is usable, and if not, why. A log never leaves the offline state: it must be opened
 * again.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { DiskError } from '@relevo/base/ports';
import type { Logger } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import { LogError, isUnreadableDiskError, noDescriptorsError } from '../files/log-error.ts';
import { SegmentReadFault } from './read-plan.ts';

export interface LogOnlineStateTrackerEvents {
  /** Called once, when the log goes offline. */
  readonly onOffline?: ((reason: LogError) => void) | undefined;
  /**
   * Called when a read finds damage. If it returns true, the log stays online, so that its
   * undamaged records remain readable. By default, the log goes offline.
   */
  readonly continuesAfterDamage?: ((damage: LogError) => boolean) | undefined;
  /**
   * Called after a failed write or sync. Written data may not be on the disk, even if later reads
   * and syncs succeed.
   */
  readonly writeFailed?: (() => void) | undefined;
}

export type LogOnlineState = 'online' | 'offline' | 'closed';

export class LogOnlineStateTracker {
  readonly #directory: string;
  readonly #logger: Logger;
  readonly #events: LogOnlineStateTrackerEvents;
  #state: LogOnlineState = 'online';
  #reason: LogError | undefined;
  #damage: LogError | undefined;
  #hasFailedWrite = false;

  constructor(directory: string, logger: Logger, events: LogOnlineStateTrackerEvents = {}) {
    this.#directory = directory;
    this.#logger = logger;
    this.#events = events;
  }

  get state(): LogOnlineState {
    return this.#state;
  }

  get reason(): LogError | undefined {
    return this.#reason;
  }

  /** The first damage that was found while the log stayed online. */
  get damage(): LogError | undefined {
    return this.#damage;
  }

  /** The error to throw if the log is not online. */
  get offlineError(): LogError {
    return this.#reason ?? new LogError('closed', `the log in ${this.#directory} is closed`);
  }

  assertOnline(): void {
    if (this.#state !== 'online') throw this.offlineError;
  }

  /** Throws if an earlier write or sync has failed. A failed read does not prevent writing buffered data. */
  assertWritable(): void {
    if (this.#hasFailedWrite) throw this.offlineError;
  }

  close(): void {
    if (this.#state === 'online') this.#state = 'closed';
  }

  /**
   * Handles a failed or damaged read and returns the error to throw. The log goes offline unless
   * its owner wants to keep it online.
   */
  damaged(what: string, cause: unknown): LogError {
    if (this.#state === 'online' && isLocal(cause)) {
      const message = `the log in ${this.#directory} is damaged: ${errorMessageOf(cause)}`;
      const damage = new LogError('corrupt', message, { cause });
      if (this.#events.continuesAfterDamage?.(damage) === true) {
        this.#damage ??= damage;
        return damage;
      }
    }
    return this.fail(what, cause, 'read');
  }

  /** Clears `damage`. Call it when no damaged segment is left. */
  repaired(): void {
    this.#damage = undefined;
  }

  /** Takes the log offline if it is damaged, and was kept online only to serve its undamaged records. */
  goOfflineIfDamaged(): void {
    if (this.#damage !== undefined) this.fail('the log is damaged', this.#damage.cause, 'read');
  }

  /**
   * Takes the log offline and returns the error to throw. If a write or sync has failed, it also
   * reports that the log's data may not be on the disk. A write that merely found the disk full
   * does not count, nor does an open that found no descriptor.
   */
  fail(what: string, cause: unknown, during: 'read' | 'write' | 'sync' = 'write'): LogError {
    const isDisk = isUnreadableDiskError(cause) && (cause.code !== 'FULL' || during === 'sync');
    if (isDisk && during !== 'read') {
      this.#hasFailedWrite = true;
      this.#events.writeFailed?.();
    }
    if (this.#state === 'offline') return this.offlineError;
    const message = `${what}: ${errorMessageOf(cause)}`;
    if (this.#state === 'closed') {
      return new LogError('closed', `the log in ${this.#directory} is closed: ${message}`, {
        cause,
      });
    }
    const reason = new LogError(
      isDamage(cause) ? 'corrupt' : 'offline',
      `the log in ${this.#directory} is offline: ${message}`,
      { cause },
    );
    this.#state = 'offline';
    this.#reason = reason;
    // If there is a listener, leave the logging to it, because it can give the operator better
    // advice.
    if (this.#events.onOffline !== undefined) this.#events.onOffline(reason);
    else this.#logger.error('log went offline', { reason: reason.message });
    return reason;
  }

  /** If `read` throws a DiskError, throws a LogError instead. The log goes offline, unless the process only lacks file descriptors. */
  reading<Result>(read: () => Result): Result {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.lacksDescriptors) throw noDescriptorsError(error);
      throw this.fail('could not read a segment', error, 'read');
    }
  }
}

/** The retriable error for a read that has failed although the log is intact. */
export const retriableReadError = (cause: DiskError): LogError =>
  cause.lacksDescriptors
    ? noDescriptorsError(cause)
    : new LogError('offline', `${cause.message}: try again`, { cause });

const isDamage = (cause: unknown): boolean =>
  cause instanceof SegmentReadFault ||
  cause instanceof BatchError ||
  (cause instanceof LogError && cause.kind === 'corrupt');

/** Whether the error may affect only part of the log: corrupt data, an unreadable sector or a missing file. */
const isLocal = (cause: unknown): boolean =>
  isDamage(cause) ||
  (cause instanceof DiskError && (cause.code === 'IO' || cause.code === 'NOT_FOUND'));

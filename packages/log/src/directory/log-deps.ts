/**
 * The services that a data directory provides to each of its logs. They are methods of a class,
 * because closures would cost several hundred bytes per log.
 */
import type { Offset } from '@relevo/base/ids';
import type { LogError } from '../files/log-error.ts';
import type { DiskIoStep } from '../files/steps.ts';
import type { PerLogJournalEntryTracker } from '../journal/per-log-journal-entry-tracker.ts';
import type { LogRecoveryDeps } from '../recovery/recovery.ts';
import type { PerLogJournalHandle, PartitionLogDeps } from '../segment/log-types.ts';
import type { LogDirectorySharedState } from './directory-parts.ts';
import type { ProducerIdleTimesFile } from './producer-idle-times-file.ts';

/** The replica that uses a log, and is told of its faults. */
export interface LogFaultListener {
  /** Called once, when the log goes offline. */
  fail(reason: string): void;
  /** Decides whether the log stays online when a read finds damage. */
  damageFound(damage: LogError): boolean;
}

type Deps = Required<PartitionLogDeps>;

/** What all logs of a data directory have in common. */
export interface SharedLogDeps
  extends
    Pick<
      Deps,
      | 'disk'
      | 'crc32c'
      | 'logger'
      | 'clock'
      | 'cache'
      | 'writes'
      | 'space'
      | 'codecs'
      | 'newLogSlots'
      | 'syncParent'
    >,
    Pick<PerLogJournalHandle, 'onJournalBacked'> {
  readonly parts: LogDirectorySharedState;
  producerAges?: ProducerIdleTimesFile;
}

export class LogDeps implements PartitionLogDeps, LogRecoveryDeps {
  readonly journal: PerLogJournalHandle;
  readonly #shared: SharedLogDeps;
  readonly #owner: LogFaultListener | undefined;

  constructor(
    shared: SharedLogDeps,
    account: PerLogJournalEntryTracker,
    owner: LogFaultListener | undefined,
  ) {
    const { journalBackedMemory, writeBuffers: tails } = shared.parts.journal;
    this.journal = { account, onJournalBacked: shared.onJournalBacked, journalBackedMemory, tails };
    this.#shared = shared;
    this.#owner = owner;
  }

  get disk(): Deps['disk'] {
    return this.#shared.disk;
  }
  get crc32c(): Deps['crc32c'] {
    return this.#shared.crc32c;
  }
  get logger(): Deps['logger'] {
    return this.#shared.logger;
  }
  get clock(): Deps['clock'] {
    return this.#shared.clock;
  }
  get producerLimits(): LogRecoveryDeps['producerLimits'] {
    return this.#shared.producerAges;
  }
  get producerHistory(): LogRecoveryDeps['producerHistory'] {
    return this.#shared.producerAges?.histories.get(this.journal.account.log.name);
  }
  get cache(): Deps['cache'] {
    return this.#shared.cache;
  }
  get writes(): Deps['writes'] {
    return this.#shared.writes;
  }
  get space(): Deps['space'] {
    return this.#shared.space;
  }
  get codecs(): Deps['codecs'] {
    return this.#shared.codecs;
  }
  get newLogSlots(): Deps['newLogSlots'] {
    return this.#shared.newLogSlots;
  }
  get syncParent(): Deps['syncParent'] {
    return this.#shared.syncParent;
  }

  holdsRecords(): Promise<void> {
    const { name, topicId } = this.journal.account.log;
    return this.#shared.parts.durableLogs.add(name, topicId);
  }

  beginsAt(start: Offset): Promise<void> {
    const { logStarts } = this.#shared.parts.offsets;
    logStarts.set(this.journal.account.log.name, start);
    return logStarts.write();
  }

  beforeTruncation(): DiskIoStep {
    const { name, topicId } = this.journal.account.log;
    const { failedLogs } = this.#shared.parts;
    failedLogs.add(name, topicId, 'cut');
    return failedLogs.writeStep();
  }

  writeFailed(): void {
    const { name, topicId } = this.journal.account.log;
    this.#shared.parts.failedLogs.add(name, topicId, 'failed');
  }

  continuesAfterDamage(damage: LogError): boolean {
    return this.#owner?.damageFound(damage) === true;
  }

  onOffline({ message }: LogError): void {
    if (this.#owner !== undefined) this.#owner.fail(message);
    else this.logger.error('log went offline', { reason: message });
  }
}

import type { Disk } from '@relevo/base/ports';
import type { PartitionDirectoryNamer } from '../files/partition-directory-namer.ts';
import type { DataDirectoryOffsetCheckpoints } from './data-directory-offset-checkpoints.ts';
import type { DurableLogRegistry } from './durable-log-registry.ts';
import type { FailedLogs } from './failed-logs.ts';
import type { SharedWriteAheadJournal } from '../journal/shared-write-ahead-journal.ts';
import type { PartitionLog } from '../partition/partition-log.ts';

/** The state that `LogDirectory` shares with its helper classes. Its maps are keyed by partition name. */
export interface LogDirectorySharedState {
  readonly root: string;
  readonly disk: Disk;
  readonly names: PartitionDirectoryNamer;
  readonly journal: SharedWriteAheadJournal;
  readonly durableLogs: DurableLogRegistry;
  readonly failedLogs: FailedLogs;
  readonly offsets: DataDirectoryOffsetCheckpoints;
  readonly logs: Map<string, PartitionLog>;
  readonly opening: ReadonlyMap<string, Promise<PartitionLog>>;
  /** The names of logs that were not opened or closed properly, and need recovery at the next broker start. */
  readonly unclean: Set<string>;
  readonly pathOf: (name: string) => string;
}

/** A data directory with a journal, in a process that can die. */
import { uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { LogDirectory } from '#compiled/directory/log-directory';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { SimulatedEventOwner } from '@relevo/simulation/scheduler';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { NOW_MS, config, openDirectory } from './support.ts';

export interface Life {
  readonly directory: LogDirectory;
  readonly owner: SimulatedEventOwner;
  readonly disk: SimulatedDisk;
}

export function begin(disk: SimulatedDisk, journalBackedBytesMax?: number): Life {
  const owner: SimulatedEventOwner = { name: 'b', host: 'b', alive: true, paused: false, held: [] };
  const directory = openDirectory(disk.port(owner), { journalBackedBytesMax });
  return { directory, owner, disk };
}

export function die({ disk, owner }: Life): void {
  owner.alive = false;
  disk.releaseLocks(owner);
}

export const open = (
  { directory }: Life,
  partition: number,
  topicId: Uuid = uuid('A'.repeat(22)),
  segmentBytes = 1_000_000,
): PartitionLog =>
  directory.openLog({
    topic: 'orders',
    partition,
    topicId,
    config: config({ segmentBytes, retentionMs: -1, retentionBytes: -1 }),
    nowMs: NOW_MS,
  });

export const turn = () => new Promise(setImmediate);

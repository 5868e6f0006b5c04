/** A compacted log that can be damaged, and repaired from others of its kind. */
import { defined } from '@relevo/base/assert';
import { utf8Decode } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import { offsetFileName } from '#compiled/files/file-names';
import type { LogRepairOutcome } from '#compiled/repair/log-repair';
import type { PartitionLog } from '#compiled/partition/partition-log';
import type { RepairPeer, RepairFetchResponse } from '#compiled/repair/peer-batches';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import { decompressRecords } from '@relevo/record/records';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import {
  DIRECTORY,
  NOW_MS,
  at,
  compact,
  config,
  newDisk,
  openLog,
  readAll,
  settle,
} from './support.ts';

export const DAY_MS = 86_400_000;
const STAYS = { continuesAfterDamage: (): boolean => true };

export class Replica implements RepairPeer {
  readonly isInSync = true;
  log: PartitionLog;
  disk: SimulatedDisk = newDisk();
  readonly #settings;

  constructor(segmentBytes: number, indexIntervalBytes = 200) {
    this.#settings = config({
      segmentBytes,
      indexIntervalBytes,
      retentionMs: -1,
      isCompacted: true,
      minCleanableDirtyRatio: 0,
      deleteRetentionMs: DAY_MS,
    });
    this.log = openLog(this.disk, { config: this.#settings }, STAYS);
  }

  /** A power cut. Without snapshots, the transactions are rebuilt from the batches. */
  async restart(losesSnapshots: boolean): Promise<void> {
    await settle(this.log);
    const recoveryPoint = this.log.logEndOffset;
    this.disk.crash();
    for (const { name } of losesSnapshots ? this.disk.list(DIRECTORY) : []) {
      if (name.endsWith('.snapshot')) this.disk.port().remove(`${DIRECTORY}/${name}`);
    }
    this.log = openLog(this.disk, { config: this.#settings, recoveryPoint }, STAYS);
  }

  /** Overwrites a part of a segment with zeros, and lets a scrub find it. */
  async damage(baseOffset: number, from: number, bytes: number): Promise<void> {
    await settle(this.log);
    const path = `${DIRECTORY}/${offsetFileName(at(baseOffset), '.log')}`;
    this.disk.overwrite(path, new Uint8Array(bytes), from);
    for (const pass = this.log.scrub(0); !pass.isDone;) await pass.next(2 ** 16);
  }

  /** Overwrites the headers of the batches with these offsets. */
  async loseBatches(...offsets: number[]): Promise<void> {
    const headers = (await readAll(this.log)).map((bytes) => readBatchHeader(bytes));
    for (const offset of offsets) {
      const { baseOffset } = defined(
        this.log.segments.findLast((each) => each.baseOffset <= offset),
        'a segment',
      );
      const before = headers.filter(
        (each) => each.baseOffset >= baseOffset && each.nextOffset <= offset,
      );
      const position = before.reduce((sum, { sizeInBytes }) => sum + sizeInBytes, 0);
      await this.damage(baseOffset, position, BATCH_OVERHEAD);
    }
  }

  /** One pass of compaction on each of these days. Tombstones and markers stay for a day. */
  async compactOn(...days: number[]): Promise<void> {
    for (const day of days) await compact(this.log, { nowMs: NOW_MS + day * DAY_MS });
  }

  read(from: Offset): Promise<RepairFetchResponse> {
    return this.log.repair.read(from);
  }

  /** One attempt for the first damaged segment. */
  async repairFrom(...peers: RepairPeer[]): Promise<LogRepairOutcome['kind'] | 'intact'> {
    const [damaged] = this.log.repair.recheckDamage();
    if (damaged === undefined) return 'intact';
    await this.log.repair.seal();
    await settle(this.log);
    const { kind } = await this.log.repair.run(damaged.from, peers);
    this.log.repair.recheckDamage();
    return kind;
  }

  async copyFrom({ log: peer }: Replica): Promise<void> {
    this.disk = newDisk();
    this.log = openLog(this.disk, { config: this.#settings }, STAYS);
    await this.log.allowGapsBelow(peer.gapsBelow, peer.compaction.markersRemovedBelow);
    for (const bytes of await readAll(peer)) this.log.appendAsFollower(bytes, NOW_MS);
  }

  /** The offset of each key's value, as a read_committed consumer finds it. */
  async values(): Promise<Map<string, number>> {
    const { log } = this;
    const values = new Map<string, number>();
    const filter = new ReadBatchFilter(log.transactions.aborted.between(0, log.logEndOffset));
    for (const bytes of await readAll(log)) {
      if (!filter.isVisible(readBatchHeader(bytes))) continue;
      for (const record of await decompressRecords(bytes, 0, simulatedCodecs, 2 ** 20)) {
        const key = utf8Decode(record.key ?? new Uint8Array(0));
        if (record.value === null) values.delete(key);
        else values.set(key, record.offset);
      }
    }
    return values;
  }
}

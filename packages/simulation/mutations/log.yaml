- name: quiet-files-trusted
  why: A quiet log wakes without a check of its files.
  edits:
    - file: log/src/partition/quiet-files.ts
      right: |-
        const unchecked = [...segments.all];
      wrong: |-
        const unchecked = [];
  caughtBy: { scenario: drills, profile: quiet-append, seed: 4 }
  says: 'L7: .* appends'

- name: young-log-unsynced
  why: Records of a new log count as durable before the journal is synced.
  mistakes: [19]
  edits:
    - file: log/src/journal/journal-backed-in-memory-file.ts
      right: |-
        else await this.#account.sync();
      wrong: ''
  caughtBy: { scenario: log-injuries, seed: 13 }
  says: is lost|was synced

- name: journal-unsynced
  why: A small append counts as durable before the journal is synced.
  mistakes: [19]
  edits:
    - file: log/src/segment/durability.ts
      right: |-
        if (!syncsFiles && this.#journaled !== undefined) {
      wrong: |-
        if (false) {
    - file: log/src/journal/journal-round.ts
      right: |-
        file.syncTo(end)
      wrong: |-
        file.syncTo(0)
  caughtBy: { scenario: swarm, seed: 2 }
  says: P3|P6

- name: round-during-sync
  why: A log joins a round of the journal while earlier appends still wait for the sync of its segment.
  edits:
    - file: log/src/partition/log-parts.ts
      right: |-
        const isSyncing = this.#commit?.isIdle === false;
      wrong: |-
        const isSyncing = false;
  caughtBy: { scenario: journal, seed: 131 }
  says: L[1-6]|damaged

- name: round-ignores-truncation
  why: A round of the journal counts offsets as durable that were truncated while it ran.
  edits:
    - file: log/src/segment/durability.ts
      right: |-
        if (end < this.#roundEnd) this.#roundEnd = end;
      wrong: |-
        if (false) this.#roundEnd = end;
  caughtBy: { scenario: journal, seed: 40 }
  says: L[1-6]|damaged

- name: tail-acknowledged
  why: With flush.mode=os, records are acknowledged while they are only in memory.
  edits:
    - file: log/src/partition/partition-log.ts
      right: |-
        const isWritten = parts.config.flushMode === 'os' && !parts.hasBufferedAppends;
      wrong: |-
        const isWritten = parts.config.flushMode === 'os';
    - file: log/src/partition/segment-writer.ts
      right: |-
        const syncs = config.flushMode === 'sync';
      wrong: |-
        const syncs = true;
  caughtBy: { scenario: journal, seed: 15 }
  says: L[1-6]|damaged

- name: tail-unwritten-at-sync
  why: A segment counts as synced while its tail is still in memory.
  edits:
    - file: log/src/journal/write-buffered-file.ts
      right: |-
        this.writeBuffered();
        await this.#file.datasync();
      wrong: |-
        await this.#file.datasync();
    - file: log/src/segment/durability.ts
      right: |-
        this.#deps.writeBuffered?.();
        const mustRelease = this.#mustRelease;
      wrong: |-
        const mustRelease = this.#mustRelease;
  caughtBy: { scenario: journal, seed: 1 }
  says: L[1-6]|damaged

- name: journal-before-release
  why: A log uses the journal while its roll, truncation or release is not durable.
  edits:
    - file: log/src/segment/durability.ts
      right: |-
        return !this.#isNew && !this.needsFileSync && this.#deps.journal?.acceptsAppends === true;
      wrong: |-
        return !this.#isNew && this.#deps.journal?.acceptsAppends === true;
  caughtBy: { scenario: journal, seed: 7 }
  says: L[1-6]|damaged

- name: tail-dropped-without-room
  why: The tail of a segment is forgotten when the disk has no room for it.
  edits:
    - file: log/src/journal/write-buffered-file.ts
      right: |-
        this.#file.write(tail, this.#from);
      wrong: |-
        this.#setLength(0);
        this.#file.write(tail, this.#from);
  caughtBy: { scenario: journal, seed: 1 }
  says: L[1-6]|damaged

- name: journal-file-deleted-early
  why: A file of the journal is deleted while a log still needs it.
  edits:
    - file: log/src/journal/journal-files.ts
      right: |-
        const needed = neededFrom();
      wrong: |-
        const needed = neededFrom() + 1;
  caughtBy: { scenario: journal, seed: 1 }
  says: L[1-6]|damaged

- name: journal-release-ignored
  why: A start replays entries of the journal that were released.
  edits:
    - file: log/src/journal/journal-reader.ts
      right: |-
        if (log?.topicId === key.topicId) release(log);
      wrong: ''
  caughtBy: { scenario: journal, seed: 38 }
  says: L[1-6]|damaged

- name: journal-not-replayed
  why: A start does not complete the segments from the journal.
  edits:
    - file: log/src/journal/replay.ts
      right: |-
        if (log.entries.length === 0) return;
      wrong: |-
        return;
  caughtBy: { scenario: swarm, seed: 15 }
  says: L4|P[1-6]

- name: journal-rewrite-unsynced
  why: A start uses journal-backed logs before their new copies are synced.
  edits:
    - file: log/src/journal/shared-write-ahead-journal.ts
      right: |-
        for (const file of files) file.syncNowTo(file.sizeBytes);
      wrong: ''
  caughtBy: { scenario: journal, seed: 112 }
  says: L6|is lost|were synced

- name: journal-released-early
  why: The entries of a log are released before the segment is synced.
  edits:
    - file: log/src/segment/durability.ts
      right: |-
        await (this.#isNew && newLogSlots !== undefined
      wrong: |-
        if (this.#journaled) await journal?.release();
        await (this.#isNew && newLogSlots !== undefined
  caughtBy: { scenario: swarm, seed: 1 }
  says: 'P6: .* lacks that on disk'

- name: journal-failure-ignored
  why: Records count as durable although the sync of the journal has failed.
  edits:
    - file: log/src/segment/durability.ts
      right: |-
        syncsFiles = true;
      wrong: |-
        syncsFiles = false;
    - file: log/src/journal/journal-round.ts
      right: |-
        if (error instanceof DiskError) return false;
        throw error;
      wrong: |-
        if (!(error instanceof DiskError)) throw error;
  caughtBy: { scenario: drills, profile: failed-journal-sync, seed: 1 }
  says: P3|P6

- name: damage-is-torn-tail
  why: Recovery truncates a log at any invalid batch.
  mistakes: [21]
  edits:
    - file: log/src/recovery/recovery.ts
      right: |-
        if (end >= syncedEnd) return;
      wrong: |-
        return;
    - file: log/src/recovery/recovery.ts
      right: |-
        if (end.position === fileBytes) return;
      wrong: |-
        return;
  caughtBy: { scenario: log-injuries, seed: 99 }
  says: is lost|was synced

- name: failed-write-forgotten
  why: A log is trusted at the next start though a write or sync of it has failed.
  mistakes: [22]
  edits:
    - file: log/src/directory/log-directory.ts
      right: |-
        const isTrusted = !this.#failedLogs.has(name, topicId);
      wrong: |-
        const isTrusted = true;
  caughtBy: { scenario: log-injuries, seed: 3 }
  says: opened as intact

- name: directory-unsynced
  why: The directory of a log is not synced after a new segment.
  mistakes: [23]
  edits:
    - file: log/src/segment/durability.ts
      right: |-
        if (this.#namesChanged) work.push(this.#disk.syncDirectory(this.#directory));
        if (this.#parentChanged) {
          work.push(
            this.#deps.syncParent?.() ?? this.#disk.syncDirectory(parentDirectoryOf(this.#directory)),
          );
      wrong: |-
        if (this.#namesChanged) work.push(Promise.resolve());
        if (this.#parentChanged) {
          work.push(this.#deps.syncParent?.() ?? Promise.resolve());
  caughtBy: { scenario: log-injuries, seed: 1 }
  says: is lost|was synced|but there was none

- name: clean-mark-stays
  why: The clean-shutdown file is still there when the logs are open.
  mistakes: [24]
  edits:
    - file: log/src/directory/clean-shutdown.ts
      right: |-
        disk.remove(path);
      wrong: ''
  caughtBy: { scenario: log-injuries, seed: 13 }
  says: is lost|was synced|but there was none

- name: reserve-used-up
  why: Appends may fill the disk to its last byte.
  mistakes: [25]
  edits:
    - file: log/src/files/disk-space-reserve-guard.ts
      right: |-
        return this.#freeBytes - this.reserveBytes;
      wrong: |-
        return this.#freeBytes - 0;
  caughtBy: { scenario: drills, profile: full-disk, seed: 1 }
  says: no-reserve

- name: log-end-behind-marker
  why: A marker is written but the log end stays, as after a failed update of the index.
  mistakes: [30]
  edits:
    - file: log/src/partition/segment-writer.ts
      right: |-
        this.#bounds.advanceEnd(header.nextOffset);
      wrong: |-
        if (header.isControl && header.isTransactional) break;
        this.#bounds.advanceEnd(header.nextOffset);
  caughtBy: { scenario: transactions, seed: 1 }
  says: increases the log end

- name: missing-segment-passes
  why: A log whose first segment is missing is taken for one that starts at a later offset.
  mistakes: [38]
  edits:
    - file: log/src/recovery/recovery.ts
      right: |-
        if (start !== undefined && first > start) {
      wrong: |-
        if (false) {
  caughtBy: { scenario: log-injuries, seed: 18 }
  says: the log begins at

- name: aborted-keys-count
  why: Compaction lets an aborted record replace a committed one with the same key.
  edits:
    - file: log/src/compaction/compaction-pass.ts
      right: |-
        if (!header.isControl && !this.#transactions.isAborted(header)) {
      wrong: |-
        if (!header.isControl) {
  caughtBy: { scenario: transactions, seed: 1 }
  says: lost-write

- name: compacted-ends-dropped
  why: Compaction removes the last batch of a segment if its records are gone.
  edits:
    - file: log/src/compaction/compaction-pass.ts
      right: |-
        if (dropped !== undefined) keep(dropped);
      wrong: ''
  caughtBy: { scenario: compaction, seed: 4 }
  says: is logged|in sync|L4

- name: compacted-file-unsynced
  why: Compaction replaces a segment before the new file is synced.
  edits:
    - file: log/src/segment/compacted-segment-writer.ts
      right: |-
        await this.#file.datasync();
      wrong: ''
  caughtBy: { scenario: compaction, seed: 1 }
  says: P3|is logged|L4

- name: cache-outlives-rewrite
  why: The read cache serves batches from before a truncation or compaction.
  edits:
    - file: replicas/src/reading/read-cache.ts
      right: |-
        if (chunk.generation !== log.generation) return undefined;
      wrong: ''
  caughtBy: { scenario: drills, profile: cached-reads, seed: 1 }
  says: stale-read

- name: cache-passes-stable-offset
  why: A read_committed consumer gets all that the read cache has kept from another consumer's read.
  edits:
    - file: replicas/src/reading/read-cache.ts
      right: |-
        sliceBatches(chunk.batches, from, { upTo, maxBytes, atLeastOne });
      wrong: |-
        sliceBatches(chunk.batches, from, { maxBytes, atLeastOne });
  caughtBy: { scenario: drills, profile: cached-transaction, seed: 1 }
  says: precommitted-read

- name: damage-reads-as-end
  why: Reading a damaged batch returns nothing, as at the end of the log.
  edits:
    - file: log/src/segment/read-plan.ts
      right: |-
        if (next > segment.nextOffset) this.#throwReadFault(`offsets up to ${next}`, start);
      wrong: |-
        return NOTHING;
        if (next > segment.nextOffset) this.#throwReadFault(`offsets up to ${next}`, start);
    - file: log/src/segment/read-plan.ts
      right: |-
        if (problem !== undefined && end > start) break;
      wrong: |-
        if (problem !== undefined) break;
  caughtBy: { scenario: log-injuries, seed: 67 }
  says: no damage was reported

- name: directory-names-collide
  why: Topics that differ only in case share a directory on a disk that ignores case.
  edits:
    - file: log/src/files/partition-directory-namer.ts
      right: |-
        if (this.#taken.has(usual)) return usual;
      wrong: |-
        return usual;
  caughtBy: { scenario: names, seed: 2 }
  says: N1|P6|in sync|a record is written|lost-write|is offline

- name: keys-cut-short
  why: Compaction compares only the beginning of the keys.
  edits:
    - file: log/src/compaction/compacted-batch.ts
      right: |-
        if (!map.put(cursor.bytes, keyAt, keyAt + keyLength, offset)) return offset as Offset;
      wrong: |-
        if (!map.put(cursor.bytes, keyAt, keyAt + Math.min(keyLength, 2), offset))
          return offset as Offset;
    - file: log/src/compaction/compacted-batch.ts
      right: |-
        const latest = map.latest(cursor.bytes, keyAt, keyAt + keyLength);
      wrong: |-
        const latest = map.latest(cursor.bytes, keyAt, keyAt + Math.min(keyLength, 2));
  caughtBy: { scenario: compaction, seed: 2 }
  says: the latest value

- name: long-names-as-they-are
  why: The directory of a topic with a long name uses the full name.
  edits:
    - file: log/src/files/partition-directory.ts
      right: |-
        export const fitsDirectoryName = (topic: string): boolean => topic.length <= UNHASHED_TOPIC_LENGTH_MAX;
      wrong: |-
        export const fitsDirectoryName = (topic: string): boolean => true;
  caughtBy: { scenario: names, seed: 2 }
  says: N1

- name: only-segment-not-read
  why: A segment that ends at the recovery point is not read after a crash, though no file has its epochs.
  edits:
    - file: log/src/recovery/recovery.ts
      right: |-
        const last = bases.findLastIndex((base) => base < recoveryPoint);
      wrong: |-
        const last = bases.findLastIndex((base) => base <= recoveryPoint);
  caughtBy: { scenario: log-injuries, seed: 34 }
  says: its leader epoch is

- name: recovery-in-one-piece
  why: Log recovery does not yield to heartbeats.
  edits:
    - file: log/src/files/steps.ts
      right: |-
        export async function runStepsInTimeSlices<Result>(
          steps: DiskIoSteps<Result>,
          pace: YieldPolicy,
        ): Promise<Result> {
      wrong: |-
        export async function runStepsInTimeSlices<Result>(steps: DiskIoSteps<Result>, pace: YieldPolicy): Promise<Result> {
          return runStepsBlocking(steps);
  caughtBy: { scenario: large-logs, seed: 2 }
  says: a heartbeat of broker-2 was \d+ ms late

- name: recovery-start-not-durable
  why: Recovery starts at the end of the log, though records below it may not be durable.
  edits:
    - file: log/src/files/recovery-start.ts
      right: |-
        for (const at of this.#offsets.filter((each) => each <= recoveryPoint).toReversed()) {
      wrong: |-
        for (const at of this.#offsets.filter((each) => each <= Infinity).toReversed()) {
  caughtBy: { scenario: log-injuries, profile: unsynced-tails, seed: 94 }
  says: damage was reported, but there was none

- name: repair-mixes-any-logs
  why: A repair mixes two compacted logs though one relies on a tombstone that the other has removed.
  edits:
    - file: log/src/repair/peer-range.ts
      right: |-
        if (!fits) return undefined;
      wrong: ''
  caughtBy: { scenario: compaction, seed: 22 }
  says: the latest value

- name: scrub-finds-nothing
  why: The scrubber ignores damage.
  edits:
    - file: log/src/segment/log-scrub.ts
      right: |-
        const what = isRead ? 'a read failed' : 'the log is damaged';
      wrong: |-
        return undefined;
        const what = isRead ? 'a read failed' : 'the log is damaged';
  caughtBy: { scenario: quiet-damage, seed: 5 }
  says: '"broker-\d: .*" is logged'

- name: segments-go-before-known
  why: Retention removes segments before the new log start offset is durable.
  edits:
    - file: log/src/partition/log-retention.ts
      right: |-
        if (this.#log.deps.beginsAt === undefined) this.#remove(start);
        else if (!this.#isWaiting) void this.#removeWhenKnown(start);
      wrong: |-
        this.#remove(start);
  caughtBy: { scenario: log-injuries, seed: 1 }
  says: damage was reported, but there was none

- name: segments-go-before-successor
  why: Retention deletes segments before the next one is durable.
  edits:
    - file: log/src/partition/log-retention.ts
      right: |-
        await this.#log.commit.request();
      wrong: ''
  caughtBy: { scenario: drills, profile: last-segment, seed: 89 }
  says: P6

- name: stored-batches-unchecked
  why: A leader sends batches from its log without checking them.
  edits:
    - file: log/src/segment/read-plan.ts
      right: |-
        if (isThere) return;
      wrong: |-
        return;
    - file: log/src/segment/read-plan.ts
      right: |-
        if (!isNext) {
          return `found offset ${baseOffsetAt(bytes, at)}, expected ${expected}`;
        }
      wrong: ''
    - file: log/src/segment/stored-batch.ts
      right: |-
        if (!verifyCrc(bytes, at, size, crc32c)) {
      wrong: |-
        return undefined;
        if (!verifyCrc(bytes, at, size, crc32c)) {
  caughtBy: { scenario: flipped-bits, seed: 2 }
  says: BAD_CRC|L5

- name: stored-epochs-trusted
  why: The leader epoch in a stored batch, which no CRC covers, is not checked against the epoch cache.
  edits:
    - file: log/src/partition/follower-batches.ts
      right: |-
        if (header.partitionLeaderEpoch > after.leaderEpoch) {
      wrong: |-
        if (false) {
    - file: log/src/segment/stored-batch.ts
      right: |-
        if (known < 0 || epoch === known) return undefined;
      wrong: |-
        return undefined;
  caughtBy: { scenario: flipped-bits, seed: 6 }
  says: of epoch .*L5

- name: tombstones-wait-for-nobody
  why: Compaction removes tombstones while a replica is missing that has not seen them.
  edits:
    - file: log/src/compaction/compacted-batch.ts
      right: |-
        const isOver = horizonMs !== undefined && horizonMs <= rules.expiryMs && rules.dropsTombstones;
      wrong: |-
        const isOver = horizonMs !== undefined && horizonMs <= rules.expiryMs;
  caughtBy: { scenario: compaction, seed: 143 }
  says: the latest value

- name: failed-open-not-repeated
  why: A blocking open that finds no descriptor is not tried again with a spare one.
  edits:
    - file: log/src/files/descriptor-reserve.ts
      right: |-
        if (attempt === ATTEMPTS_MAX) throw this.#logShortageOnce(error);
      wrong: |-
        throw this.#logShortageOnce(error);
  caughtBy: { scenario: open-files, seed: 1 }
  says: failed-open|EMFILE

- name: failed-open-not-awaited
  why: Asynchronous work fails when it finds no descriptor.
  edits:
    - file: log/src/files/descriptor-reserve.ts
      right: |-
        await sleep(this.#deps.timers, RETRY_MS);
      wrong: |-
        throw error;
  caughtBy: { scenario: open-files, seed: 1 }
  says: failed-open|EMFILE

- name: change-begun-without-spares
  why: A segment rolls although no file can be opened, and the failure takes the log offline.
  edits:
    - file: log/src/files/descriptor-reserve.ts
      right: |-
        if (shortage !== undefined) throw noDescriptorsError(shortage);
      wrong: ''
    - file: log/src/partition/segment-writer.ts
      right: |-
        if (isOutOfFileDescriptors(error)) throw noDescriptorsError(error);
      wrong: ''
  caughtBy: { scenario: open-files, seed: 1 }
  says: failed-open|EMFILE

- name: unopened-log-offline
  why: A replica goes offline if there is no descriptor to open its log.
  edits:
    - file: replicas/src/replica-reconciler.ts
      right: |-
        if (isOutOfFileDescriptors(error)) return this.#addLater(topicId, number);
      wrong: ''
  caughtBy: { scenario: open-files, seed: 1 }
  says: failed-open|EMFILE

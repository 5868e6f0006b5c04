/** Tracks the file source's open files, how far each has been read, and which positions are yet to be committed. */
import { sep } from 'node:path';
import type { ClientLogger } from '@relevo/client';
import { openSourceFileReader } from './content.ts';
import type { SourceFileReader } from './content.ts';
import { fileCreatedMs } from './listing.ts';
import type { ListedFile } from './listing.ts';
import { hasTimestampInName } from './names.ts';
import { fileReadOffsetOf } from './position.ts';
import type { TailedFileCheckpoint } from './position.ts';
import { isTrackedFileInPlace } from './rotation.ts';
import type { TrackedFile } from './rotation.ts';
import type { FileSourceSettings } from './settings.ts';
import { FileTail } from './tail.ts';
import { OpenWriterDetector } from './open-writers.ts';

/** How long a missing file's position is kept. The file may come back, as when a disk is mounted late. */
const FORGET_MS = 3_600_000;

export class FileSourceTailTracker {
  /** The open files, by their id (device and inode). */
  readonly tails: Map<string, FileTail> = new Map();
  /** The stored read positions that have not been matched to a file on disk yet, keyed by `TailedFileCheckpoint.sequence`. */
  readonly unclaimed: Map<number, TailedFileCheckpoint> = new Map();
  readonly #settings: FileSourceSettings;
  readonly #logger: ClientLogger;
  readonly #writers = new OpenWriterDetector();
  /** The changed positions that the next batch will store, by sequence number. */
  #changes: Record<string, TailedFileCheckpoint | null> = {};
  #sequence = 0;

  constructor(
    settings: FileSourceSettings,
    logger: ClientLogger,
    positions: Iterable<TailedFileCheckpoint>,
  ) {
    this.#settings = settings;
    this.#logger = logger;
    for (const position of positions) {
      this.unclaimed.set(position.sequence, position);
      this.#sequence = Math.max(this.#sequence, position.sequence);
    }
  }

  takeChanges(): Record<string, TailedFileCheckpoint | null> {
    const changes = this.#changes;
    this.#changes = {};
    return changes;
  }

  positions(): TailedFileCheckpoint[] {
    return [
      ...this.unclaimed.values(),
      ...[...this.tails.values()].map(({ position }) => position),
    ];
  }

  /** Returns each tracked file and its status, grouped by original path: app.log.1 is listed under app.log. */
  async members(
    listed: ReadonlyMap<string, ListedFile>,
    unreadable: readonly string[],
  ): Promise<Map<string, TrackedFile[]>> {
    const ids = new Set([...listed.values()].map(({ id }) => id));
    const members = [...this.unclaimed.values()].map((position): TrackedFile => ({
      position,
      status: 'lost',
    }));
    for (const tail of this.tails.values()) {
      const { id, position, content } = tail;
      let status: TrackedFile['status'] = ids.has(id) ? 'renamed' : 'deleted';
      if (listed.get(position.path)?.id === id)
        status = tail.isOverwritten ? 'truncated' : 'current';
      else if (!ids.has(id) && (await tail.isAbandoned())) status = 'finished';
      members.push({ position, id, content, status });
    }
    const logs = new Map<string, TrackedFile[]>();
    for (const member of members.sort(byFileSequence)) {
      const { path } = member.position;
      if (member.content || !isHidden(member.position, unreadable))
        logs.set(path, [...(logs.get(path) ?? []), member]);
    }
    return logs;
  }

  /** Resumes a file at its stored position. Inodes get reused, so its birth time or content must match as well. */
  async resumeAtPosition(file: ListedFile): Promise<void> {
    for (const position of this.unclaimed.values()) {
      const { inode, bornMs, cursor, sequence, size } = position;
      const hasBirths = bornMs > 0 && file.bornMs > 0;
      if (inode !== file.inode || this.tails.has(file.id)) continue;
      if (hasBirths ? bornMs !== file.bornMs : !cursor) continue;
      const content = await openSourceFileReader(file, hasBirths ? size : undefined);
      const isIntact = !cursor || (hasBirths && content.isPacked) || (await content.has(cursor));
      if (!hasBirths && !isIntact) await content.close();
      else {
        (await this.follow(file.id, content, position)).isOverwritten = !isIntact;
        this.unclaimed.delete(sequence);
        delete this.#changes[sequence];
      }
    }
  }

  /**
   * Earlier releases took pm2's rotation for a truncation without a copy, and began the file anew.
   * Such a position has an offset of 0 and the old size. Marks that rotation's copy as read.
   */
  skipCopiesReadAsTruncations(rotated: ReadonlyMap<string, readonly ListedFile[]>): void {
    for (const tail of this.tails.values()) {
      const { path, cursor, size, knownUntilMs } = tail.position;
      if (cursor?.offset !== 0 || !cursor.needsHole || !size || !knownUntilMs) continue;
      const copy = rotated.get(path)?.find(({ modifiedMs }) => modifiedMs >= knownUntilMs);
      if (copy && hasTimestampInName(copy.path) && this.tails.get(copy.id)?.position.path !== path)
        this.update(tail, { size: 0, knownUntilMs: copy.modifiedMs });
    }
  }

  async add(
    file: ListedFile,
    content: SourceFileReader,
    given: Pick<TailedFileCheckpoint, 'path' | 'realPath' | 'isCopy' | 'knownUntilMs'>,
  ): Promise<void> {
    const { size, modifiedMs } = await content.state();
    await this.follow(file.id, content, {
      inode: file.inode,
      bornMs: file.bornMs,
      createdMs: fileCreatedMs(file),
      size,
      modifiedMs,
      sequence: ++this.#sequence,
      ...given,
    });
  }

  async move(member: TrackedFile, heir: ListedFile, content: SourceFileReader): Promise<void> {
    const { position } = member;
    const { size, modifiedMs } = await content.state();
    const { cursor, knownUntilMs = 0 } = position;
    await this.follow(heir.id, content, {
      ...position,
      inode: heir.inode,
      bornMs: heir.bornMs,
      size,
      modifiedMs,
      knownUntilMs,
      createdMs: fileCreatedMs(heir),
      isCopy: isTrackedFileInPlace(member) || position.isCopy === true,
      cursor: cursor && cursor.offset > size ? { ...cursor, ...(await content.end()) } : cursor,
    });
  }

  async follow(
    id: string,
    content: SourceFileReader,
    position: TailedFileCheckpoint,
  ): Promise<FileTail> {
    const deps = { logger: this.#logger, writers: this.#writers };
    const tail = new FileTail(id, content, position, this.#settings, deps);
    this.tails.set(id, tail);
    this.#changes[position.sequence] = position;
    tail.unreadBytes = Math.max(0, (await content.state()).size - fileReadOffsetOf(position));
    return tail;
  }

  update(tail: FileTail, change: Partial<TailedFileCheckpoint> = {}): void {
    this.#changes[tail.position.sequence] = tail.position = { ...tail.position, ...change };
  }

  async drop({ sequence }: TailedFileCheckpoint, tail?: FileTail): Promise<void> {
    this.#changes[sequence] = null;
    this.unclaimed.delete(sequence);
    if (tail && this.tails.delete(tail.id)) await tail.content.close();
  }

  async forget(listed: ReadonlySet<string>, unreadable: readonly string[]): Promise<void> {
    const nowMs = Date.now();
    for (const [sequence, position] of this.unclaimed) {
      if (isHidden(position, unreadable)) continue;
      const { path, cursor, missingSinceMs } = position;
      if (missingSinceMs === undefined) {
        this.#logger.warn(
          'a file has gone while no worker ran; if it had grown, the rest is lost',
          { path, offset: cursor?.offset ?? 0 },
        );
        this.unclaimed.set(
          sequence,
          (this.#changes[sequence] = { ...position, missingSinceMs: nowMs }),
        );
      } else if (nowMs - missingSinceMs > FORGET_MS) await this.drop(position);
    }
    for (const tail of this.tails.values()) {
      if (tail.position.missingSinceMs !== undefined)
        this.update(tail, { missingSinceMs: undefined });
      if (listed.has(tail.id) || isHidden(tail.position, unreadable)) tail.aliveAtMs = nowMs;
      else if (tail.isDrained && nowMs - tail.aliveAtMs > FORGET_MS) {
        // Check the size again, because the file may have grown since it was read.
        const { size } = await tail.content.state();
        if (size === tail.unreadBytes + fileReadOffsetOf(tail.position))
          await this.drop(tail.position, tail);
      }
    }
  }
}

export const byFileSequence = (
  a: { position: TailedFileCheckpoint },
  b: { position: TailedFileCheckpoint },
): number => a.position.sequence - b.position.sequence;

/** Whether the position's file is in one of the `unreadable` paths, so that we cannot tell if it still exists. */
const isHidden = (
  { path, realPath }: TailedFileCheckpoint,
  unreadable: readonly string[],
): boolean =>
  unreadable.some((each) => [path, realPath].some((own) => (own + sep).startsWith(each + sep)));

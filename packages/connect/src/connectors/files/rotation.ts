/**
 * Works out how one log file was rotated. Copying or compressing puts the same lines into a new
 * inode, so each rotated file that we have not opened yet is one of these:
 *
 * - a copy of a file that we are still reading: it is skipped;
 * - the copy ("heir") of a file that is gone or truncated: reading continues in it;
 * - a file that was created and rotated between two scans: it is read from its start;
 * - the file that the logger has gone on to, as from app.log to app.log.1: it is read from its start;
 * - a file that is older than the pipeline, or unrelated: it is ignored.
 */
import { FatalError } from '../../errors.ts';
import type { SourceFileReader } from './content.ts';
import type { ListedFile } from './listing.ts';
import { COMPRESSED_SUFFIX, GZIP_SUFFIX } from './names.ts';
import type { RotatedFileOrigin } from './names.ts';
import { fileReadOffsetOf } from './position.ts';
import type { TailedFileCheckpoint } from './position.ts';
import type { FileSourceSettings } from './settings.ts';

export interface RotatedFile extends ListedFile {
  readonly form: RotatedFileOrigin['form'];
  readonly isFollowed: boolean;
}

export interface TrackedFile {
  readonly position: TailedFileCheckpoint;
  /** What became of the file. `finished`: deleted and fully read. `lost`: it vanished while no worker ran. */
  readonly status: 'current' | 'truncated' | 'renamed' | 'deleted' | 'finished' | 'lost';
  /** The open file's id. Like `content`, it is missing if the status is `lost`. */
  readonly id?: string;
  readonly content?: SourceFileReader;
}

export interface TailedFileWithRotations {
  /** The files of this log that we already have a read position for, oldest first. */
  readonly members: readonly TrackedFile[];
  readonly rotated: readonly RotatedFile[];
  /** The live file: app.log itself, as opposed to a rotated file such as app.log.1. */
  readonly current: ListedFile | undefined;
  /** Whether this is the first scan since the worker started, so rotations may have happened unobserved. */
  readonly isResumed: boolean;
}

export interface DetectedFileRotation {
  readonly copies: ReadonlySet<RotatedFile>;
  readonly heirs: ReadonlyMap<TrackedFile, RotatedFile>;
  readonly missed: readonly RotatedFile[];
  readonly isByCopy: boolean;
}

/** Opens a file. Resolves to undefined if it is unreadable or still being compressed. */
type Open = (file: ListedFile) => Promise<SourceFileReader | undefined>;

export const isTrackedFileInPlace = ({ status }: TrackedFile): boolean =>
  status === 'current' || status === 'truncated';

export const fileLastKnownMs = ({
  knownUntilMs = 0,
  modifiedMs,
  createdMs,
}: TailedFileCheckpoint): number => Math.max(knownUntilMs, modifiedMs ?? createdMs);

export class FileRotationDetector {
  readonly #log: TailedFileWithRotations;
  readonly #settings: FileSourceSettings;
  readonly #open: Open;
  readonly #continuations = new Map<TrackedFile, RotatedFile>();
  readonly #missed: RotatedFile[] = [];
  readonly #copies = new Set<RotatedFile>();

  constructor(log: TailedFileWithRotations, settings: FileSourceSettings, open: Open) {
    this.#log = log;
    this.#settings = settings;
    this.#open = open;
  }

  async find(): Promise<DetectedFileRotation> {
    const { members } = this.#log;
    const newest = members.find(isTrackedFileInPlace) ?? members.at(-1);
    for (const member of members) {
      const heir = await this.#continuationOf(member);
      if (heir !== undefined) this.#continuations.set(member, heir);
    }
    for (const member of members) await this.#refuseUnreadable(member, member === newest);
    if (newest !== undefined) await this.#findMissed(newest);
    const isByCopy =
      newest !== undefined &&
      this.#hasRotated(newest) &&
      (isTrackedFileInPlace(newest) || newest.position.isCopy === true);
    // Loggers compress their older files, although an archive may have the later time.
    const missed = this.#missed.toSorted(
      (a, b) => Number(GZIP_SUFFIX.test(b.path)) - Number(GZIP_SUFFIX.test(a.path)),
    );
    return { copies: this.#copies, heirs: this.#continuations, missed, isByCopy };
  }

  async #continuationOf(member: TrackedFile): Promise<RotatedFile | undefined> {
    const { position, status } = member;
    const { cursor, knownUntilMs, createdMs, modifiedMs = createdMs } = position;
    const offset = fileReadOffsetOf(position);
    // All files of a log may have the same header. So we can recognize this file by its content
    // only if we have read more than the header.
    const isDistinct = offset > 0 && (cursor?.lines ?? 0) > this.#settings.skipLines + 1;
    if (status === 'renamed' || status === 'deleted') return undefined;
    if (status === 'current' && (isDistinct || knownUntilMs === undefined)) return undefined;
    if (position.missingSinceMs !== undefined && !(isDistinct && knownUntilMs !== undefined))
      return undefined;
    let shorter: RotatedFile | undefined;
    for (const file of this.#unmatchedFiles()) {
      // Whether `file`, going by its name and mtime, is the compressed form of our vanished file.
      const isSame =
        !isTrackedFileInPlace(member) &&
        (file.form === 'same' ? file.modifiedMs >= modifiedMs : file.modifiedMs === modifiedMs);
      if (!isSame && file.modifiedMs <= (knownUntilMs ?? createdMs)) continue;
      // A file that was complete before ours was created holds earlier lines.
      if (offset === 0 && !isSame && Math.floor(file.modifiedMs) <= position.bornMs) continue;
      if (!isDistinct && !this.#isRotatedFromLog(file, member)) continue;
      if (!isDistinct && !isTrackedFileInPlace(member) && file.modifiedMs < modifiedMs) continue;
      const content = await this.#open(file);
      if (content === undefined) continue;
      if ((offset === 0 || isTrackedFileInPlace(member)) && (await this.#isCopy(file, member)))
        continue;
      const { size, modifiedMs: writtenMs } = await content.state();
      if (size === 0 && (offset > 0 || isTrackedFileInPlace(member))) continue;
      if (status === 'finished' && size > ((await member.content?.state())?.size ?? size)) continue;
      if (size >= offset && (!cursor || (await content.has(cursor)))) return file;
      // With copytruncate, the copy can be shorter than what we have read: it lacks the lines that
      // were written between the copying and the truncation.
      // A copy that is streamed, as by pm2, may be begun before those lines and finished after them.
      const isEarlier =
        Math.max(writtenMs, content.isPacked ? 0 : file.bornMs) <= modifiedMs ||
        (status === 'truncated' && file.bornMs > 0 && file.bornMs < Math.floor(modifiedMs));
      if (
        status !== 'current' &&
        size < offset &&
        isEarlier &&
        this.#isRotatedFromLog(file, member)
      )
        shorter = file;
    }
    return shorter;
  }

  async #findMissed(newest: TrackedFile): Promise<void> {
    const { position, content } = newest;
    const heir = this.#continuations.get(newest);
    // Positions stored by older releases lack `modifiedMs`, so use the file's current mtime.
    const ownMs = position.modifiedMs ?? (heir ?? (await content?.state()))?.modifiedMs ?? 0;
    const hasRotated = this.#hasRotated(newest);
    for (const file of this.#unmatchedFiles()) {
      if (file.modifiedMs <= (position.knownUntilMs ?? 0)) continue;
      // A logger may write its next file while it compresses the last, so
      // an archive's time is only compared with those of archives.
      const isComparable = heir && (GZIP_SUFFIX.test(file.path) || !GZIP_SUFFIX.test(heir.path));
      const sinceMs = Math.max(
        fileLastKnownMs(position),
        ownMs,
        isComparable ? heir.modifiedMs : 0,
      );
      const isMissed =
        hasRotated && file.modifiedMs >= sinceMs && this.#isRotatedFromLog(file, newest);
      if (!isMissed && COMPRESSED_SUFFIX.test(file.path)) continue;
      if (await this.#isCopy(file)) this.#copies.add(file);
      else if (isMissed && (await this.#open(file))) this.#missed.push(file);
      // The live file was truncated during this scan, and `file` may be logrotate's copy of it.
      // Skip `file` until the next scan.
      else if (!hasRotated && position.cursor && !(await content?.has(position.cursor)))
        this.#copies.add(file);
      else if (!hasRotated && (await this.#isSuccessor(file, newest))) this.#missed.push(file);
    }
  }

  #hasRotated(member: TrackedFile): boolean {
    return this.#continuations.has(member) || member.status !== 'current';
  }

  /** Whether the logger has left the live file as it is, and gone on in `file`, as winston-daily-rotate-file does at `maxSize`. */
  async #isSuccessor(file: RotatedFile, { position, content }: TrackedFile): Promise<boolean> {
    if (file.path.replace(/\.\d{1,3}$/, '') !== position.realPath) return false;
    const live = await content?.state();
    if (!live?.size || file.bornMs <= position.bornMs || file.modifiedMs <= live.modifiedMs)
      return false;
    return (await this.#open(file)) !== undefined;
  }

  #unmatchedFiles(): RotatedFile[] {
    const taken = new Set([...this.#continuations.values(), ...this.#copies]);
    return this.#log.rotated.filter(
      (file) => !file.isFollowed && !taken.has(file) && !isUnreadable(file),
    );
  }

  /**
   * Whether `file` was rotated from this log, say app.log. A name like app2.log is ambiguous: it
   * counts only if app.log has rotated to such a name before, or vanished and `file` is compressed.
   */
  #isRotatedFromLog(file: RotatedFile, member: TrackedFile): boolean {
    const own = [
      ...this.#log.rotated.filter((each) => each.isFollowed),
      ...this.#continuations.values(),
    ];
    if (file.form !== 'numbered' || own.some(({ form }) => form === 'numbered')) return true;
    const hasVanished = !isTrackedFileInPlace(member) && member.status !== 'renamed';
    return hasVanished && !member.position.missingSinceMs && COMPRESSED_SUFFIX.test(file.path);
  }

  /** Whether `file` is a copy or gzip archive of another file that we read, so its lines would be duplicates. */
  async #isCopy(file: RotatedFile, seeker?: TrackedFile): Promise<boolean> {
    const { current, members } = this.#log;
    const content = await this.#open(file);
    if (content === undefined) return false;
    const end = await content.end();
    if (!content.isPacked) {
      if (current === undefined || file.bornMs < current.bornMs) return false;
      const isCopy = (await (await this.#open(current))?.has(end)) === true;
      if (isCopy && (seeker === undefined || isTrackedFileInPlace(seeker))) this.#copies.add(file);
      return isCopy;
    }
    if (end.offset === 0) return seeker === undefined && this.#hasEmptyOriginal();
    const originals: { content?: SourceFileReader | undefined; status?: TrackedFile['status'] }[] =
      members.filter((member) => member.status !== 'finished');
    for (const other of [
      ...this.#continuations.values(),
      ...this.#missed,
      ...(current ? [current] : []),
    ])
      originals.push({ content: await this.#open(other) });
    for (const { content: original, status } of originals) {
      if (original === undefined || original.isPacked || !(await original.has(end))) continue;
      // A gzip archive is a duplicate if it unpacks to the original's size. A deleted original may
      // be longer, because a program that still has it open can keep appending.
      if (status === 'deleted' || (await original.state()).size === end.offset) return true;
    }
    return false;
  }

  /** Whether any uncompressed rotated file of this log is empty. */
  async #hasEmptyOriginal(): Promise<boolean> {
    const originals = this.#log.members
      .filter(({ status }) => status === 'renamed' || status === 'deleted')
      .map(({ content }) => content);
    for (const file of this.#missed) originals.push(await this.#open(file));
    for (const content of originals)
      if (content?.isPacked === false && (await content.state()).size === 0) return true;
    return false;
  }

  async #refuseUnreadable(member: TrackedFile, isNewest: boolean): Promise<void> {
    const { position, status, content } = member;
    const { rotated, isResumed } = this.#log;
    const archives = rotated.filter(
      (file) =>
        isUnreadable(file) &&
        this.#isRotatedFromLog(file, member) &&
        !this.#settings.exclude.some((pattern) => pattern.test(file.path)),
    );
    if (archives.length === 0 || position.missingSinceMs !== undefined) return;
    const heir = this.#continuations.get(member);
    const isUnread = fileReadOffsetOf(position) === 0 && position.knownUntilMs !== undefined;
    let unread: RotatedFile[] = [];
    if (status === 'lost' || (isResumed && (status === 'truncated' || (isNewest && isUnread)))) {
      const hasRest =
        !heir && status === 'lost' && fileReadOffsetOf(position) < (position.size ?? 0);
      unread = archives.filter(
        ({ modifiedMs }) =>
          modifiedMs > fileLastKnownMs(position) || (hasRest && modifiedMs === position.modifiedMs),
      );
    } else if (isNewest && content && !isTrackedFileInPlace(member)) {
      // Find archives with lines that we cannot read. If our file was compressed and deleted, its
      // own archive (the oldest) does not count, because we still have the deleted file open.
      const { modifiedMs } = await content.state();
      const later = archives.filter((file) => file.modifiedMs >= modifiedMs);
      unread = later.slice(status === 'renamed' ? 0 : 1);
    }
    if (unread.length > 0)
      throw new FatalError(
        `${position.path} was rotated and compressed before it was read to its end, and only gzip can be read. Unpack ${unread.map(({ path }) => path).join(', ')} in place, and start again. To go on without those lines, name the files in "exclude"`,
      );
  }
}

const isUnreadable = ({ path }: ListedFile): boolean =>
  COMPRESSED_SUFFIX.test(path) && !GZIP_SUFFIX.test(path);

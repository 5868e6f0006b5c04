/**
 * The set of files that the source tails. Each is identified by its inode and birth time, and kept
 * open, so that a rename or deletion loses no lines. When a file stops matching the globs, its
 * folder is searched for it, for its copies and gzip archives, and for rotated files not yet seen.
 */
import { realpath } from 'node:fs/promises';
import { dirname } from 'node:path';
import { defined } from '@relevo/base/assert';
import type { ConnectorContext, SourceBatch } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import { OpenRotatedFileCache } from './open-rotated-file-cache.ts';
import { openSourceFileReader } from './content.ts';
import type { SourceFileReader } from './content.ts';
import { FileSourceTailTracker, byFileSequence } from './file-source-tail-tracker.ts';
import { listFolder, listMatchingFiles, oldestFilesFirst } from './listing.ts';
import type { ListedFile } from './listing.ts';
import { tailedLogPathLookup, missedSymlinkTargets, groupByOriginalPath } from './logs.ts';
import {
  COMPRESSED_SUFFIX,
  nameBeforeCompression,
  nameBeforeRotation,
  pathsBeforeRotation,
  logFileSeriesName,
} from './names.ts';
import { fileReadOffsetOf } from './position.ts';
import type { TailedFileCheckpoint } from './position.ts';
import { cursorAfterFileTruncation } from './read-chunk.ts';
import { FileRotationDetector, isTrackedFileInPlace, fileLastKnownMs } from './rotation.ts';
import type { TailedFileWithRotations } from './rotation.ts';
import type { FileSourceSettings } from './settings.ts';
import type { FileTail } from './tail.ts';

const LISTINGS_MAX = 10;
const SCANS_MAX = 100;

interface Listing {
  readonly matches: readonly ListedFile[];
  /** Files in the same folders as the tailed files that may be rotated versions of them, such as app.log.1. */
  readonly neighbours: readonly ListedFile[];
  readonly errors: ReadonlyMap<string, Error>;
}

export class TailedFileSet {
  readonly #settings: FileSourceSettings;
  readonly #context: ConnectorContext;
  readonly #known: FileSourceTailTracker;
  #lastListing = '';
  /** The unreadable paths that have already been logged. */
  #skipped = new Set<string>();
  #isResumed = true;
  readonly #candidates = new OpenRotatedFileCache();

  constructor(
    settings: FileSourceSettings,
    context: ConnectorContext,
    positions: Iterable<TailedFileCheckpoint>,
  ) {
    this.#settings = settings;
    this.#context = context;
    this.#known = new FileSourceTailTracker(settings, context.logger, positions);
  }

  get size(): number {
    return this.#known.tails.size;
  }

  get needsScan(): boolean {
    return [...this.#known.tails.values()].some((tail) => tail.needsListing);
  }

  async scan(): Promise<void> {
    for (let scans = 1; scans <= SCANS_MAX; scans++) {
      try {
        await this.#scanOnce();
        if (scans > 1 || !this.needsScan) return;
      } catch (error) {
        // A rotation has come between the listing and the opening of a file.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      }
    }
    throw new Error('files are replaced faster than they can be opened');
  }

  /** Reads a chunk from each file with new data. A file waits for the older files of the same log. */
  async *read(): AsyncIterable<SourceBatch<TailedFileCheckpoint>> {
    const tails = [...this.#known.tails.values()].sort(byFileSequence);
    const [successors, oldest] = [
      new Map<FileTail, FileTail | undefined>(),
      new Map<string, FileTail>(),
    ];
    // Take the file sizes from newest to oldest. A logger finishes the old file before it writes to
    // the new one, so we never see a new file's lines without also seeing all earlier lines.
    for (const tail of tails.toReversed()) {
      await tail.stat();
      successors.set(tail, oldest.get(tail.position.path));
      oldest.set(tail.position.path, tail);
    }
    const waiting = new Set<string>();
    for (const tail of tails) {
      const [before, next] = [tail.position, successors.get(tail)];
      const { path } = before;
      const records = waiting.has(path) ? undefined : await tail.read(next);
      if (tail.mustBeReadFirst || (tail.position.isCopy && !next?.position.cursor))
        waiting.add(path);
      if (tail.position !== before) this.#known.update(tail);
      if (records === undefined) continue;
      if (next && before.isCopy) this.#known.update(next);
      yield {
        ...this.report(),
        records,
        position: `${path}, byte ${fileReadOffsetOf(tail.position)}`,
      };
    }
  }

  /** The lag, and the positions that have changed since the last batch. */
  report(): SourceBatch<TailedFileCheckpoint> {
    const positions = this.#known.takeChanges();
    let amount = 0;
    for (const tail of this.#known.tails.values()) amount += tail.unreadBytes;
    return { records: [], positions, lag: { amount, unit: 'bytes' } };
  }

  async close(): Promise<void> {
    await Promise.all([...this.#known.tails.values()].map(({ content }) => content.close()));
    await this.#candidates.close();
  }

  async #scanOnce(): Promise<void> {
    for (const tail of this.#known.tails.values()) await tail.pinFingerprint();
    const { matches, neighbours, errors } = await this.#stableListing();
    const all = [...matches, ...neighbours];
    const skipped = new Set<string>();
    const skip = (path: string, error: NodeJS.ErrnoException): void => {
      if (error.code === 'ENOENT') throw error;
      const problem = `cannot read ${path} (${error.message}); correct that, or name it in "exclude"`;
      if (!this.#settings.follow) throw new FatalError(problem);
      if (!this.#skipped.has(path) && !skipped.has(path)) this.#context.logger.warn(problem, {});
      skipped.add(path);
    };
    for (const [path, error] of errors) skip(path, error);
    const overwritten = (): number =>
      [...this.#known.tails.values()].filter((tail) => tail.isOverwritten).length;
    const overwrittenBefore = overwritten();
    const inodes = new Set([...this.#known.unclaimed.values()].map(({ inode }) => inode));
    for (const file of all.filter(({ inode }) => inodes.has(inode)))
      await this.#known.resumeAtPosition(file).catch((error: Error) => skip(file.path, error));
    // A file turns out to be truncated. Rescan, because logrotate may have made its copy of that
    // file after we listed the folder.
    if (overwritten() > overwrittenBefore) return this.#scanOnce();
    const byPath = new Map(all.map((file) => [file.path, file]));
    const positions = this.#known.positions();
    const passed = missedSymlinkTargets(positions, matches, neighbours);
    const { rotated, strays } = groupByOriginalPath(all, tailedLogPathLookup(positions), passed);
    if (this.#isResumed) this.#known.skipCopiesReadAsTruncations(rotated);
    const members = await this.#known.members(byPath, [...skipped]);
    const copies = new Set<string>();
    for (const [path, own] of members) {
      const current = byPath.get(path);
      const files = (rotated.get(path) ?? [])
        .filter(({ id }) => id !== current?.id)
        .filter(({ id }) => (this.#known.tails.get(id)?.position.path ?? path) === path)
        .map((file) => ({ ...file, isFollowed: this.#known.tails.has(file.id) }));
      await this.#followRotation(
        { members: own, rotated: files, current, isResumed: this.#isResumed },
        copies,
      );
    }
    await this.#openUnseenArchives(strays.filter(({ id }) => !this.#known.tails.has(id)));
    for (const tail of this.#known.tails.values()) {
      const { path, knownUntilMs } = tail.position;
      if (knownUntilMs !== undefined) continue;
      const older = [...(rotated.get(path) ?? []), ...strays].filter(({ id }) => !copies.has(id));
      const { modifiedMs, size } = await tail.content.state();
      const times = older.map((file) => Math.min(file.modifiedMs, Date.now()));
      this.#known.update(tail, { modifiedMs, size, knownUntilMs: Math.max(0, ...times) });
    }
    await this.#openMatches(
      matches.filter(({ id }) => !copies.has(id)),
      skip,
    );
    for (const tail of this.#known.tails.values())
      tail.isRenamed = byPath.get(tail.position.path)?.id !== tail.id;
    [this.#skipped, this.#isResumed] = [skipped, false];
    await this.#candidates.sweep();
    await this.#known.forget(new Set(all.map(({ id }) => id)), [...skipped]);
  }

  /** Lists the files until two listings in a row agree, because one can miss a file that is being renamed. */
  async #stableListing(): Promise<Listing> {
    for (let attempt = 1; ; attempt++) {
      const errors = new Map<string, Error>();
      const matches = await listMatchingFiles(
        this.#settings,
        this.#context.directory,
        (path, error) => errors.set(path, error),
      );
      const ids = new Set(matches.map(({ id }) => id));
      const births = new Set(matches.map(({ inode, bornMs }) => `${inode} ${bornMs}`));
      const departed = [
        ...[...this.#known.tails.values()]
          .filter(({ id }) => !ids.has(id))
          .map(({ position }) => position),
        ...[...this.#known.unclaimed.values()].filter(
          ({ inode, bornMs }) => !births.has(`${inode} ${bornMs}`),
        ),
      ];
      const folders = new Set(departed.map(({ realPath }) => dirname(realPath)));
      const onError = (path: string, error: Error): void => {
        if (
          folders.has(path) ||
          departed.some(({ realPath }) => realPath === nameBeforeRotation(path))
        )
          errors.set(path, error);
      };
      const known = this.#known.positions();
      const logs = tailedLogPathLookup(known);
      const isWanted = (path: string): boolean =>
        folders.has(dirname(path)) ||
        pathsBeforeRotation(path).some((origin) => logs.has(origin.path));
      const homes = [...new Set(known.map(({ realPath }) => dirname(realPath)))].sort();
      const neighbours = (
        await Promise.all(homes.map((folder) => listFolder(folder, isWanted, onError)))
      ).flat();
      const before = this.#lastListing;
      this.#lastListing = [...matches, ...neighbours].map(({ path, id }) => path + id).join();
      if (before === this.#lastListing || attempt === LISTINGS_MAX)
        return { matches, neighbours, errors };
    }
  }

  /**
   * Handles a log's rotation: continues reading in the copy or gzip archive of a known file, and
   * opens rotated files that no scan has seen. Adds the ids of duplicates, which must not be read,
   * to `copies`.
   */
  async #followRotation(log: TailedFileWithRotations, copies: Set<string>): Promise<void> {
    const { logger } = this.#context;
    const open = (file: ListedFile): Promise<SourceFileReader | undefined> =>
      this.#candidates.open(file, (error) => {
        if (log.isResumed || !COMPRESSED_SUFFIX.test(file.path)) this.#warnUnreadable(file, error);
      });
    const rotation = await new FileRotationDetector(log, this.#settings, open).find();
    const { follow, flushAfter } = this.#settings;
    for (const { id, form, modifiedMs } of rotation.copies)
      if (form !== 'numbered' || (follow && Date.now() - modifiedMs < flushAfter)) copies.add(id);
    for (const member of log.members) {
      const [{ position, id, status }, heir] = [member, rotation.heirs.get(member)];
      const tail = this.#known.tails.get(id ?? '');
      if (heir || status === 'finished') await this.#known.drop(position, tail);
      if (heir && isTrackedFileInPlace(member))
        logger.warn(
          'a file was truncated, and is read on in its copy; lines written between the two steps may be lost',
          { path: position.path, copy: heir.path },
        );
      if (heir) await this.#known.move(member, heir, this.#candidates.take(heir));
      else if (tail?.isOverwritten) {
        logger.warn(
          'a file was truncated or overwritten, and is read from its start; what was not read before is lost',
          { path: position.path, offset: fileReadOffsetOf(position) },
        );
        if (status === 'truncated' && rotation.missed.length > 0)
          await this.#known.drop(position, tail);
        else {
          const cursor = position.cursor && cursorAfterFileTruncation(position.cursor);
          const knownUntilMs =
            position.knownUntilMs === undefined ? undefined : fileLastKnownMs(position);
          await this.#known.follow(tail.id, tail.content, {
            ...position,
            cursor,
            knownUntilMs,
            size: 0,
          });
        }
      }
    }
    for (const file of rotation.missed) {
      const { path, realPath } = defined(log.members.at(-1), 'a file of the log').position;
      await this.#known.add(file, this.#candidates.take(file), {
        path,
        realPath,
        isCopy: rotation.isByCopy,
        knownUntilMs: file.modifiedMs,
      });
    }
  }

  /** Opens files such as app-2026-01-31.log.gz that were created and compressed before any scan saw them. */
  async #openUnseenArchives(archives: readonly ListedFile[]): Promise<void> {
    if (archives.length === 0) return;
    const { paths, exclude } = this.#settings;
    const known = this.#known.positions().filter(({ knownUntilMs }) => knownUntilMs !== undefined);
    const newest = new Map(
      known
        .sort((a, b) => a.sequence - b.sequence)
        .map((each) => [logFileSeriesName(each.realPath), fileLastKnownMs(each)]),
    );
    const missed = archives.filter(
      ({ path, modifiedMs }) => modifiedMs > (newest.get(logFileSeriesName(path)) ?? Infinity),
    );
    if (missed.length === 0) return;
    const globs = { ...this.#settings, paths: paths.map((path) => `${path}.gz`), exclude: [] };
    // Ignore listing errors here, because the main scan has already logged them.
    const matches = await listMatchingFiles(globs, this.#context.directory, () => undefined);
    for (const file of missed) {
      const path = nameBeforeCompression(matches.find(({ id }) => id === file.id)?.path ?? '');
      if (path === '' || exclude.some((pattern) => pattern.test(path))) continue;
      if (!(await this.#candidates.open(file, (error) => this.#warnUnreadable(file, error))))
        continue;
      const realPath = nameBeforeCompression(file.path);
      await this.#known.add(file, this.#candidates.take(file), { path, realPath, knownUntilMs: 0 });
    }
  }

  #warnUnreadable({ path }: ListedFile, { message }: Error): void {
    this.#context.logger.warn('a rotated file cannot be read, and may have unread lines', {
      path,
      why: message,
    });
  }

  async #openMatches(
    matches: readonly ListedFile[],
    skip: (path: string, error: Error) => void,
  ): Promise<void> {
    const paths = new Set([...matches, ...this.#known.positions()].map(({ path }) => path));
    const nameOf = ({ path }: ListedFile): string =>
      paths.has(nameBeforeRotation(path)) ? nameBeforeRotation(path) : path;
    // Rotated files sort before the current file, even if they were modified later.
    const rank = (file: ListedFile): number => Number(nameOf(file) === file.path);
    // For each log's path, the latest modification time among the files that we already know.
    const latest = new Map<string, number>();
    for (const each of this.#known.positions())
      if (each.knownUntilMs !== undefined)
        latest.set(each.path, Math.max(fileLastKnownMs(each), latest.get(each.path) ?? 0));
    const unknown = matches.filter(({ id }) => !this.#known.tails.has(id));
    for (const file of unknown.sort((a, b) => rank(a) - rank(b) || oldestFilesFirst(a, b))) {
      // Skip an empty rotated file. If logrotate's copytruncate split a line across two files, we
      // can rejoin it only if no other file is read between those two.
      if (this.#known.tails.has(file.id) || (file.size === 0 && rank(file) === 0)) continue;
      try {
        if (COMPRESSED_SUFFIX.test(file.path)) throw new Error('it is compressed');
        const [path, real] = [nameOf(file), await realpath(file.path)];
        const realPath = path === file.path ? real : nameBeforeRotation(real);
        await this.#known.add(file, await openSourceFileReader(file), {
          path,
          realPath,
          knownUntilMs: latest.get(path),
        });
      } catch (error) {
        skip(file.path, error as Error);
      }
    }
  }
}

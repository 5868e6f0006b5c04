/**
 * The files that are followed. Each is known by its inode and its time of birth, and stays open, so that a rename or a
 * deletion loses nothing. One that has left the globs is looked for in its folder. So are its successors that were
 * rotated before anybody saw them.
 */
import { open, realpath } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { dirname, sep } from 'node:path';
import type { ConnectorContext, SourceBatch } from '../../connector.ts';
import { FatalError } from '../../errors.ts';
import {
  beforeRotation,
  createdMs,
  idOf,
  listFolder,
  listMatches,
  oldestFirst,
} from './listing.ts';
import type { Listed } from './listing.ts';
import type { Settings } from './settings.ts';
import { Tail, readAfter } from './tail.ts';
import type { Position } from './tail.ts';

/** A missing file may come back, as when a disk is mounted late. */
const FORGET_MS = 3_600_000;
const LISTINGS_MAX = 10;
const COMPRESSED = /\.(gz|bz2|xz|zst|lz4|zip)$/i;

interface Listing {
  readonly matches: readonly Listed[];
  /** The known files that have left the globs, and all files in their folders. */
  readonly departed: readonly Position[];
  readonly neighbours: readonly Listed[];
  /** By the path of the file or folder. */
  readonly errors: ReadonlyMap<string, Error>;
}

export class FileSet {
  readonly #settings: Settings;
  readonly #context: ConnectorContext;
  /** By id. */
  readonly #tails = new Map<string, Tail>();
  /** Stored positions whose files are not found yet, by sequence. */
  readonly #unclaimed = new Map<number, Position>();
  /** By sequence, for the next batch. */
  #changes: Record<string, Position | null> = {};
  #sequence = 0;
  #lastListing = '';
  /** The paths that have had their warning. */
  #skipped = new Set<string>();

  constructor(settings: Settings, context: ConnectorContext, positions: Iterable<Position>) {
    this.#settings = settings;
    this.#context = context;
    for (const position of positions) {
      this.#unclaimed.set(position.sequence, position);
      this.#sequence = Math.max(this.#sequence, position.sequence);
    }
  }

  get size(): number {
    return this.#tails.size;
  }

  /** Opens new files, and forgets those that are gone. False: a rotation came in between, so call it again. */
  async scan(): Promise<boolean> {
    const listing = await this.#steadyListing();
    const all = [...listing.matches, ...listing.neighbours];
    const inodes = new Set([...this.#unclaimed.values()].map(({ inode }) => inode));
    const names = this.#namesOf(listing);
    const skipped = new Set<string>();
    const skip = (path: string, why: string): void => {
      const problem = `cannot read ${path} (${why}); correct that, or name it in "exclude"`;
      if (!this.#settings.follow) throw new FatalError(problem);
      if (!this.#skipped.has(path)) this.#context.logger.warn(problem, {});
      skipped.add(path);
    };
    for (const [path, { message }] of listing.errors) skip(path, message);
    this.#reportCompressed(listing);
    // A rotated file comes before the current one, even if it was written to later.
    const rank = (file: Listed): number => Number(names.get(file) === file.path);
    for (const file of all.sort((a, b) => rank(a) - rank(b) || oldestFirst(a, b))) {
      const name = names.get(file);
      if (this.#tails.has(file.id) || (name === undefined && !inodes.has(file.inode))) continue;
      try {
        if (!(await this.#open(file, name))) return false;
      } catch (error) {
        const { code, message } = error as NodeJS.ErrnoException;
        if (code === 'ENOENT') return false;
        if (name !== undefined) skip(file.path, message);
      }
    }
    this.#skipped = skipped;
    await this.#forget(new Set(all.map(({ id }) => id)), [...skipped]);
    return true;
  }

  /** A chunk of each file that has one. A file waits for the older ones of its name. */
  async *read(): AsyncIterable<SourceBatch<Position>> {
    const tails = [...this.#tails.values()].sort(
      (a, b) => a.position.sequence - b.position.sequence,
    );
    const newest = new Map(tails.map((tail) => [tail.position.path, tail]));
    const waiting = new Set<string>();
    for (const tail of tails) {
      const { path, sequence } = tail.position;
      const records = waiting.has(path) ? undefined : await tail.read(newest.get(path) !== tail);
      if (tail.comesFirst) waiting.add(path);
      if (records === undefined) continue;
      this.#changes[sequence] = tail.position;
      yield {
        ...this.report(),
        records,
        position: `${path}, byte ${tail.position.cursor?.offset ?? 0}`,
      };
    }
  }

  /** The lag, and the positions that have changed since the last batch. */
  report(): SourceBatch<Position> {
    const positions = this.#changes;
    this.#changes = {};
    let amount = 0;
    for (const tail of this.#tails.values()) amount += tail.unreadBytes;
    return { records: [], positions, lag: { amount, unit: 'bytes' } };
  }

  async close(): Promise<void> {
    await Promise.all([...this.#tails.values()].map(({ handle }) => handle.close()));
  }

  /** A listing can miss a file that is renamed meanwhile, so it counts when it equals the one before. */
  async #steadyListing(): Promise<Listing> {
    for (let attempt = 1; ; attempt++) {
      const errors = new Map<string, Error>();
      const matches = await listMatches(this.#settings, this.#context.directory, (path, error) =>
        errors.set(path, error),
      );
      const ids = new Set(matches.map(({ id }) => id));
      const births = new Set(matches.map(({ inode, bornMs }) => `${inode} ${bornMs}`));
      const departed = [
        ...[...this.#tails.values()]
          .filter(({ id }) => !ids.has(id))
          .map(({ position }) => position),
        ...[...this.#unclaimed.values()].filter(
          ({ inode, bornMs }) => !births.has(`${inode} ${bornMs}`),
        ),
      ];
      const folders = new Set(departed.map(({ realPath }) => dirname(realPath)));
      const onError = (path: string, error: Error): void => {
        if (folders.has(path) || departed.some(({ realPath }) => realPath === beforeRotation(path)))
          errors.set(path, error);
      };
      const neighbours = (
        await Promise.all([...folders].map((folder) => listFolder(folder, onError)))
      ).flat();
      const before = this.#lastListing;
      this.#lastListing = [...matches, ...neighbours].map(({ path, id }) => path + id).join();
      if (before === this.#lastListing || attempt === LISTINGS_MAX)
        return { matches, departed, neighbours, errors };
    }
  }

  /** The files to read, with their paths before any rotation. */
  #namesOf({ matches, departed, neighbours }: Listing): Map<Listed, string> {
    const current = new Map(matches.map((file) => [file.path, file]));
    const known = [
      ...this.#unclaimed.values(),
      ...[...this.#tails.values()].map(({ position }) => position),
    ];
    const paths = new Set([...matches, ...known].map(({ path }) => path));
    const names = new Map<Listed, string>();
    for (const file of matches) {
      const original = beforeRotation(file.path);
      names.set(file, paths.has(original) ? original : file.path);
    }
    for (const file of neighbours.filter(({ id }) => !this.#tails.has(id))) {
      const original = beforeRotation(file.path);
      const earlier = departed.find(
        (each) => each.realPath === original && each.createdMs <= createdMs(file),
      );
      if (earlier === undefined) continue;
      // One that is younger than the current file is a copy of it.
      if (createdMs(file) <= createdMs(current.get(earlier.path) ?? file))
        names.set(file, earlier.path);
    }
    return names;
  }

  /** Compression keeps the time of the last change. */
  #reportCompressed({ departed, neighbours }: Listing): void {
    const left = departed.filter(
      ({ sequence, missingSinceMs }) =>
        this.#unclaimed.has(sequence) && missingSinceMs === undefined,
    );
    for (const { path, modifiedMs } of neighbours.filter((file) => COMPRESSED.test(file.path))) {
      const original = beforeRotation(path.replace(COMPRESSED, ''));
      if (left.some((each) => each.realPath === original && each.createdMs <= modifiedMs))
        this.#context.logger.warn(
          'a rotated file was compressed, and may have unread lines; to send them, unpack it into the globs',
          { path },
        );
    }
  }

  /** Without `path`, only if it has a position. False: another file has taken its place. */
  async #open(file: Listed, path: string | undefined): Promise<boolean> {
    if (COMPRESSED.test(file.path)) throw new Error('it is compressed');
    const handle = await open(file.path);
    try {
      const stats = await handle.stat({ bigint: true });
      if (idOf(stats) !== file.id) return false;
      let position = await this.#claim(file, handle);
      if (position === undefined) {
        if (path === undefined) return true;
        const real = await realpath(file.path);
        const realPath = path === file.path ? real : beforeRotation(real);
        const { inode, bornMs } = file;
        position = {
          path,
          realPath,
          sequence: ++this.#sequence,
          inode,
          bornMs,
          createdMs: createdMs(file),
        };
        this.#changes[position.sequence] = position;
      }
      const tail = new Tail(file.id, handle, position, this.#settings, this.#context.logger);
      tail.unreadBytes = Math.max(0, Number(stats.size) - (position.cursor?.offset ?? 0));
      this.#tails.set(file.id, tail);
      return true;
    } finally {
      if (!this.#tails.has(file.id)) await handle.close();
    }
  }

  /** Inodes are used again. Without times of birth, only the content tells. */
  async #claim(file: Listed, handle: FileHandle): Promise<Position | undefined> {
    for (const position of this.#unclaimed.values()) {
      const { inode, bornMs, cursor, sequence } = position;
      if (inode !== file.inode) continue;
      if (
        bornMs && file.bornMs
          ? bornMs !== file.bornMs
          : !cursor || !(await readAfter(handle, cursor, 0))
      )
        continue;
      this.#unclaimed.delete(sequence);
      return position;
    }
    return undefined;
  }

  async #forget(listed: ReadonlySet<string>, unreadable: readonly string[]): Promise<void> {
    // Such a file may still be there. Without its position, it would be sent again.
    const isHidden = ({ path, realPath }: Position): boolean =>
      unreadable.some((each) => [path, realPath].some((own) => (own + sep).startsWith(each + sep)));
    const nowMs = Date.now();
    for (const [sequence, position] of this.#unclaimed) {
      if (isHidden(position)) continue;
      const { path, cursor, missingSinceMs } = position;
      if (missingSinceMs === undefined) {
        this.#context.logger.warn(
          'a file has gone while no worker ran; if it had grown, the rest is lost',
          { path, offset: cursor?.offset ?? 0 },
        );
        this.#unclaimed.set(
          sequence,
          (this.#changes[sequence] = { ...position, missingSinceMs: nowMs }),
        );
      } else if (nowMs - missingSinceMs > FORGET_MS) {
        this.#unclaimed.delete(sequence);
        this.#changes[sequence] = null;
      }
    }
    for (const tail of this.#tails.values()) {
      if (tail.position.missingSinceMs !== undefined)
        this.#changes[tail.position.sequence] = tail.position = {
          ...tail.position,
          missingSinceMs: undefined,
        };
      if (listed.has(tail.id) || isHidden(tail.position)) tail.aliveAtMs = nowMs;
      else if (tail.isDrained && (tail.isAbandoned || nowMs - tail.aliveAtMs > FORGET_MS)) {
        // It may have grown since it was read.
        if (
          (await tail.handle.stat()).size !==
          tail.unreadBytes + (tail.position.cursor?.offset ?? 0)
        )
          continue;
        this.#tails.delete(tail.id);
        this.#changes[tail.position.sequence] = null;
        await tail.handle.close();
      }
    }
  }
}

/** Verifies a file sink, by comparing each partition's records with the lines of the files written for it. */
import { posix } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import type { DeliveredRange, SinkVerification } from '../../connector.ts';
import { bufferOf } from '../../values.ts';
import { sinkFileOriginHash, parseSinkFileName } from './names.ts';
import type { SinkFileNameParts } from './names.ts';
import type { SpoolRow } from './spool.ts';
import type { SinkFileEntry } from './store.ts';
import type { FileSinkTarget } from './writer.ts';

type Published = SinkFileEntry & SinkFileNameParts;
/** A file that this pipeline wrote. Its records from offset `timelineEnd` on were lost in a failover or restore. */
type OwnFile = Published & { readonly timelineEnd: number };

export async function verifySinkFiles(
  target: FileSinkTarget,
  verification: SinkVerification<SpoolRow>,
): Promise<void> {
  const { ranges, signal } = verification;
  for (const topic of new Set(ranges.map((range) => range.topic))) {
    const files: Published[] = [];
    for await (const file of target.store.list(topic, signal)) {
      const name = posix.basename(file.path);
      const parsed = parseSinkFileName(name);
      if (parsed && name.endsWith(`.${target.format.extension}`))
        files.push({ ...file, ...parsed });
      else if (!/^[._]/.test(name)) verification.differs('extra', `the file ${file.path}`);
    }
    for (const range of ranges.filter((each) => each.topic === topic)) {
      const { timelineEnds = new Map([[range.topicId, Infinity]]) } = range;
      const own = [...timelineEnds].flatMap(([id, timelineEnd]) => {
        const origin = sinkFileOriginHash(target.pipeline, id);
        return files
          .filter((file) => file.origin === origin && file.partition === range.partition)
          .filter(
            ({ first, last }) =>
              last >= range.from && (first < range.until || first >= timelineEnd),
          )
          .map((file) => ({ ...file, timelineEnd }));
      });
      const readers = own
        .sort((a, b) => b.first - a.first)
        .map((file) => new FileLineReader(file, range, target, verification));
      await comparePartition(readers, range, verification);
    }
  }
}

/** Compares a partition's records with its files. `waiting` has a reader for each file, the oldest one last. */
async function comparePartition(
  waiting: FileLineReader[],
  range: DeliveredRange,
  verification: SinkVerification<SpoolRow>,
): Promise<void> {
  const open = new Set<FileLineReader>();
  for await (const rows of verification.read(range)) {
    for (const row of rows) {
      for (let next; (next = waiting.at(-1)) && next.file.first <= row.offset; waiting.pop())
        open.add(next);
      const record = `${range.topic}, partition ${range.partition}, offset ${row.offset}`;
      let copies = 0;
      for (const reader of open) {
        if (reader.file.last < row.offset) {
          await reader.finish();
          open.delete(reader);
        } else if (reader.mayHave(row)) {
          if (!reader.isComparable) copies++;
          for (const { line, place } of await reader.take(row.offset)) {
            if (copies++ > 0) verification.differs('duplicate', `${record}, in ${place}`);
            else if (line.equals(bufferOf(row.line))) verification.equal(1);
            else verification.differs('different', `${record}, in ${place}`);
          }
        }
      }
      if (copies === 0) verification.differs('missing', record);
    }
  }
  for (const reader of [...open, ...waiting]) await reader.finish();
}

interface Line {
  readonly line: Buffer;
  readonly place: string;
  /** The record's offset, or NaN if the line has none within the file's range. */
  readonly offset: number;
}

class FileLineReader {
  readonly file: OwnFile;
  /** False if lines can only be matched to records by counting, but retention has deleted the file's first record. */
  readonly isComparable: boolean;
  readonly #range: DeliveredRange;
  readonly #verification: SinkVerification<SpoolRow>;
  readonly #offsetPattern: RegExp | undefined;
  readonly #lines: AsyncIterator<Buffer>;
  #ahead: Line | undefined;
  #count = 0;

  constructor(
    file: OwnFile,
    range: DeliveredRange,
    { store, format }: FileSinkTarget,
    verification: SinkVerification<SpoolRow>,
  ) {
    this.file = file;
    this.isComparable = format.offsetPattern !== undefined || file.first >= range.from;
    this.#range = range;
    this.#verification = verification;
    this.#offsetPattern = format.offsetPattern;
    this.#lines = format.decode(file.size, (from, to) =>
      store.read(file.path, from, to, verification.signal),
    );
  }

  mayHave({ offset, folder }: SpoolRow): boolean {
    if (offset >= this.file.timelineEnd) return false;
    if (this.#offsetPattern) return (this.#ahead?.offset ?? offset) <= offset;
    return posix.dirname(this.file.path) === posix.join(this.#range.topic, folder);
  }

  /** Returns the file's lines for the record at `offset`. Reports earlier lines that should not exist as extra. */
  async take(offset: number): Promise<Line[]> {
    const found: Line[] = [];
    while (
      this.isComparable &&
      (this.#ahead ??= await this.#next()) &&
      !(this.#ahead.offset > offset)
    ) {
      const line = this.#ahead;
      this.#ahead = undefined;
      if (this.#offsetPattern === undefined && offset < Infinity) return [line];
      if (line.offset === offset) found.push(line);
      else if (!(line.offset < this.#range.from)) this.#verification.differs('extra', line.place);
    }
    return found;
  }

  async finish(): Promise<void> {
    await this.take(Infinity);
  }

  async #next(): Promise<Line | undefined> {
    const { path, first, last } = this.file;
    try {
      const { done, value: line } = await this.#lines.next();
      if (done) return undefined;
      const offset = Number(this.#offsetPattern?.exec(line.toString('latin1', 0, 64))?.[1]);
      return {
        line,
        place: `${path}, row ${++this.#count}`,
        offset: offset >= first && offset <= last ? offset : NaN,
      };
    } catch (error) {
      this.#verification.signal.throwIfAborted();
      this.#verification.differs(
        'different',
        `the file ${path}, which cannot be read: ${errorMessageOf(error)}`,
      );
      return undefined;
    }
  }
}

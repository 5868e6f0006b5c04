/**
 * Verifies the files of a closed LevelDB. As classic-level sets it up, LevelDB skips damaged parts of a log and never checks
 * a table, so it would serve old or wrong values. This must run before it opens them: it then rewrites files with new checksums.
 *
 *   CURRENT       the name of the manifest
 *   MANIFEST-N    a log of edits, which name the live tables and the first live log
 *   N.log         a log of write batches: sequence number:u64, count:u32, changes
 *   N.ldb         a table: blocks, each followed by compression:u8 and crc:u32, and a footer that locates two index blocks
 *
 * A log has blocks of 32 KiB with fragments: crc:u32, length:u16, type:u8, data. The last log may end anywhere, because what
 * is left is an earlier state with its own changelog positions.
 */
import { Buffer } from 'node:buffer';
import { existsSync } from 'node:fs';
import { readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { ByteReader } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import type { ClientPorts } from '@relevo/client/internal';

export type LevelDbCheckDeps = Pick<ClientPorts, 'crc32c' | 'codecs'>;

const LOG_BLOCK_BYTES = 32_768;
const FRAGMENT_HEADER_BYTES = 7;
const FRAGMENT = { whole: 1, last: 4 };
const EDIT = { comparator: 1, log: 2, compactPointer: 5, deletedTable: 6, newTable: 7 };
const FOOTER_BYTES = 48;
const TABLE_MAGIC = 0xdb4775248b80fb57n;
const CRC_MASK = 0xa282ead8;
const INDEX_BYTES_MAX = 256 * 1024 * 1024;

/** Names the first file that is damaged or missing, and the reason. A folder without a database has no damage. */
export async function findCorruptLevelDbFile(
  folder: string,
  deps: LevelDbCheckDeps,
): Promise<string | undefined> {
  let file = '.';
  const read = (name: string): Promise<Buffer> => readFile(join(folder, (file = name)));
  try {
    const names = existsSync(folder) ? await readdir(folder) : [];
    if (!names.some((name) => /^CURRENT$|\.(log|ldb)$/.test(name))) return undefined;
    const current = String(await read('CURRENT'));
    if (!/^MANIFEST-\d+\n$/.test(current)) throw new Error('it names no manifest');
    const { firstLog, tables } = liveFiles(logRecords(await read(current.trim()), deps));
    const laterLogs = names
      .map((name) => Number(/^(\d+)\.log$/.exec(name)?.[1]))
      .filter((number) => number > firstLog)
      .sort((a, b) => a - b);
    let next: number | undefined;
    for (const number of [firstLog, ...laterLogs]) {
      for (const batch of logRecords(await read(fileName(number, 'log')), deps)) {
        const sequence = Number(batch.readBigUInt64LE());
        if (sequence !== (next ?? sequence)) throw new Error('earlier writes are missing');
        next = sequence + batch.readUInt32LE(8);
      }
      // If the first log file is empty but a later one is not, writes were lost. Expecting the
      // impossible sequence number -1 next makes that an error.
      next ??= -1;
    }
    for (const number of tables) await checkTable(await read(fileName(number, 'ldb')), deps);
    return undefined;
  } catch (error) {
    return `${file}: ${errorMessageOf(error)}`;
  }
}

const fileName = (number: number, ending: string): string =>
  `${String(number).padStart(6, '0')}.${ending}`;

function* logRecords(log: Buffer, deps: LevelDbCheckDeps): Generator<Buffer> {
  const fragments: Buffer[] = [];
  for (let at = 0; at + FRAGMENT_HEADER_BYTES <= log.length;) {
    const start = at + FRAGMENT_HEADER_BYTES;
    const end = start + log.readUInt16LE(at + 4);
    const blockEnd = at - (at % LOG_BLOCK_BYTES) + LOG_BLOCK_BYTES;
    if (end > blockEnd) throw new Error('a record has a wrong length');
    if (end > log.length) return;
    checkCrc(log.subarray(start - 1, end), log.readUInt32LE(at), deps);
    fragments.push(log.subarray(start, end));
    const type = log[start - 1];
    if (type === FRAGMENT.whole || type === FRAGMENT.last) yield Buffer.concat(fragments.splice(0));
    at = blockEnd - end < FRAGMENT_HEADER_BYTES ? blockEnd : end;
  }
}

/** Replays the edits in LevelDB's MANIFEST file, to find the log and table files that are in use. */
function liveFiles(edits: Iterable<Buffer>): { firstLog: number; tables: Set<number> } {
  const tables = new Set<number>();
  let firstLog = 0;
  for (const edit of edits) {
    for (const reader = new ByteReader(edit); reader.remaining > 0;) {
      const tag = varint(reader);
      // A varint follows every tag. Depending on the tag, it is a value, a length or a level.
      const first = varint(reader);
      if (tag === EDIT.log) firstLog = first;
      else if (tag === EDIT.comparator) reader.skip(first);
      else if (tag === EDIT.compactPointer) reader.skip(varint(reader));
      else if (tag === EDIT.deletedTable) tables.delete(varint(reader));
      else if (tag === EDIT.newTable) {
        tables.add(varint(reader));
        // Skip the table's size, first key and last key.
        varint(reader);
        reader.skip(varint(reader));
        reader.skip(varint(reader));
      }
    }
  }
  return { firstLog, tables };
}

async function checkTable(table: Buffer, deps: LevelDbCheckDeps): Promise<void> {
  if (table.length < FOOTER_BYTES || table.readBigUInt64LE(table.length - 8) !== TABLE_MAGIC)
    throw new Error('its footer is missing');
  const checkedBlock = (handle: ByteReader): Buffer => {
    const start = varint(handle);
    const end = start + varint(handle) + 1;
    const block = table.subarray(start, end);
    checkCrc(block, table.readUInt32LE(end), deps);
    return block;
  };
  const footer = new ByteReader(table, table.length - FOOTER_BYTES);
  for (const block of [checkedBlock(footer), checkedBlock(footer)]) {
    const codec = block.at(-1) === 0 ? 'none' : 'snappy';
    const index = Buffer.from(
      await deps.codecs.decompress(codec, block.subarray(0, -1), INDEX_BYTES_MAX),
    );
    const restarts = index.readUInt32LE(index.length - 4);
    const entries = new ByteReader(index, 0, index.length - 4 * (restarts + 1));
    while (entries.remaining > 0) {
      // A LevelDB index entry starts with three lengths: shared key prefix, rest of key, and value.
      const [, keyBytes] = [varint(entries), varint(entries), varint(entries)];
      entries.skip(keyBytes);
      checkedBlock(entries);
    }
  }
}

function checkCrc(bytes: Buffer, stored: number, { crc32c }: LevelDbCheckDeps): void {
  const crc = crc32c(bytes);
  if ((((crc >>> 15) | (crc << 17)) + CRC_MASK) >>> 0 !== stored)
    throw new Error('a checksum is wrong');
}

/** LevelDB's varints have no sign, unlike those of `ByteReader`. */
function varint(reader: ByteReader): number {
  for (let value = 0, factor = 1; ; factor *= 128) {
    const byte = reader.uint8();
    value += (byte & 127) * factor;
    if (byte < 128) return value;
  }
}

/**
 * Imports a large file with one JSON object per line (NDJSON) into a topic. The key of a record is the `id` of its object.
 *
 *     npx tsx bulk-import.ts customers.ndjson
 *
 * The file is read in blocks of 1 MiB, so its size does not matter. After each block, `customers.ndjson.progress` says how
 * far the import is, and the next start continues there. If the import was killed, up to one block is written a
 * second time: readers that keep the last value of each key do not notice.
 */
import { createReadStream, existsSync } from 'node:fs';
import { readFile, rename, writeFile } from 'node:fs/promises';
import { Relevo } from '@relevo/client';

const BLOCK_BYTES = 1024 * 1024;

const { RELEVO_BOOTSTRAP = 'localhost:9093' } = process.env;
const [file = 'customers.ndjson'] = process.argv.slice(2);
const progress = `${file}.progress`;
let position = existsSync(progress) ? Number(await readFile(progress, 'utf8')) : 0;

const relevo = await Relevo.connect({ brokers: RELEVO_BOOTSTRAP.split(',') });
const producer = relevo.producer({ compression: 'gzip' });

let rest: Buffer = Buffer.alloc(0);
const stream = createReadStream(file, { start: position, highWaterMark: BLOCK_BYTES });
for await (const chunk of stream as AsyncIterable<Buffer>) {
  const block = Buffer.concat([rest, chunk]);
  const end = block.lastIndexOf('\n') + 1;
  await write(block.subarray(0, end));
  rest = block.subarray(end);
  if (rest.length > BLOCK_BYTES)
    throw new Error(`${file}: the line at byte ${position} is too long`);
}
// The last line may have no newline.
await write(rest);
await relevo.close();
console.log(`${file} is imported`);

async function write(lines: Buffer): Promise<void> {
  const values = lines
    .toString()
    .split('\n')
    .filter((line) => line.trim() !== '');
  await producer.send(values.map((value) => ({ topic: 'customers', key: idOf(value), value })));
  position += lines.length;
  // Written to another file first: a crash leaves the old progress or the new one.
  await writeFile(`${progress}.new`, String(position), { flush: true });
  await rename(`${progress}.new`, progress);
}

function idOf(line: string): string {
  try {
    const { id } = JSON.parse(line) as { id?: unknown };
    if (typeof id === 'string') return id;
  } catch {
    // Invalid JSON gets the same error as a missing id, below.
  }
  throw new Error(`${file}: not a JSON object with an id of type string: ${line.slice(0, 100)}`);
}

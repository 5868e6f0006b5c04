import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** A folder with `.log` files of the Loghub data set, or empty. */
const LOGHUB: string = process.env['LOGHUB_DIR'] ?? '';

export interface InputFile {
  /** Valid as a topic name. */
  readonly name: string;
  readonly bytes: Buffer;
  /** Without the LF. A CR stays. */
  readonly lines: readonly Buffer[];
}

/** Real logs if they are available, otherwise generated ones with difficult lines. `isText` leaves out invalid UTF-8. */
export function realInput({ isText = false } = {}): InputFile[] {
  if (LOGHUB === '')
    return [madeInput('made-1.log', 1, isText), madeInput('made-2.log', 2, isText)];
  return readdirSync(LOGHUB)
    .filter((name) => name.endsWith('.log'))
    .map((name) => inputFile(name, readFileSync(join(LOGHUB, name))));
}

/** Empty lines, CRLF, invalid UTF-8, long lines, repeated lines, and no LF at the end. */
function madeInput(name: string, seed: number, isText: boolean): InputFile {
  const parts: Buffer[] = [];
  for (let i = 0; i < 2000; i++) {
    const kind = (i * 7 + seed) % 11;
    if (kind === 0) parts.push(Buffer.from('\n'));
    else if (kind === 1) parts.push(Buffer.from('the same line\r\n'));
    else if (kind === 2 && !isText)
      parts.push(Buffer.from([0xff, 0xfe, 0x00, (i & 0x7f) | 0x80, 0x0a]));
    else if (kind === 3) parts.push(Buffer.from(`${'long '.repeat(2000)}${i}\n`));
    else parts.push(Buffer.from(`081109 203615 ${i} INFO dfs.DataNode: größe ${seed}\n`));
  }
  return inputFile(name, Buffer.concat([...parts, Buffer.from('no newline at the end')]));
}

function inputFile(name: string, bytes: Buffer): InputFile {
  const lines: Buffer[] = [];
  let start = 0;
  for (let at = bytes.indexOf(0x0a); at >= 0; at = bytes.indexOf(0x0a, start)) {
    lines.push(bytes.subarray(start, at));
    start = at + 1;
  }
  if (start < bytes.length) lines.push(bytes.subarray(start));
  return { name, bytes, lines };
}

/** A worker that dies while a log is being compressed. The test decides when the files are listed and read. */
import { mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { TailedFileSet } from '../src/connectors/files/tailed-file-set.ts';
import { FILE_SOURCE_SETTINGS } from '../src/connectors/files/settings.ts';

function stage() {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-archives-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const settings = FILE_SOURCE_SETTINGS.parse({ paths: '*.log', flushAfter: '1h' });
  const context = { name: 'logs', directory, logger: { warn: () => undefined } };
  const [stored, lines] = [{}, []];
  let files = new TailedFileSet(settings, context, []);
  let timeS = Math.floor(Date.now() / 1000) - 100;
  onTestFinished(() => files.close());
  const commit = ({ positions, records }) => {
    Object.assign(stored, positions);
    lines.push(...records.map(({ value }) => Buffer.from(value).toString()));
  };
  const write = (name, content) => {
    writeFileSync(join(directory, name), content);
    utimesSync(join(directory, name), timeS, ++timeS);
  };
  const scan = () => files.scan().then(() => commit(files.report()));
  return {
    lines,
    write,
    scan,
    pack: (from, to) => write(to, gzipSync(readFileSync(join(directory, from)))),
    remove: (name) => rmSync(join(directory, name)),
    read: async () => {
      for (let turn = 0; turn < 3; turn++) {
        await scan();
        for await (const batch of files.read()) commit(batch);
      }
    },
    restart: async () => {
      await files.close();
      files = new TailedFileSet(settings, context, Object.values(stored).filter(Boolean));
    },
  };
}

test('an empty file does not take the archive of the file after it', async () => {
  const { write, pack, remove, read, restart, lines } = stage();
  write('app.log', '');
  await read();
  pack('app.log', 'app.2026-01-01.log.gz');
  remove('app.log');
  write('app.log', 'a\nb\nc\n');
  await read();
  pack('app.log', 'app.2026-01-02.log.gz');
  remove('app.log');
  write('app.log', 'd\n');
  await restart();
  await read();
  expect(lines).toEqual(['a', 'b', 'c', 'd']);
});

test('a file that was first seen beside its archive is read from that archive', async () => {
  const { write, pack, remove, scan, read, restart, lines } = stage();
  write('app1.log', 'a\nb\n');
  pack('app1.log', 'app1.log.gz');
  await scan();
  remove('app1.log');
  await restart();
  await read();
  expect(lines).toEqual(['a', 'b']);
});

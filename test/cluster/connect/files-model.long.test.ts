/**
 * Random histories of logs and tables, with workers that are stopped and killed. Each history has one log for each kind of
 * rotation. The topic must end with exactly the records that were written, in their order.
 */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { Relevo } from '@relevo/client';
import { readTopic } from '@relevo/connect/verify';
import { Prng } from '@relevo/simulation/world/prng';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { CLI } from '../../lib/paths.ts';
import { pause, until } from '../../lib/wait.ts';
import { ROTATIONS } from './rotations.ts';

const FLUSH_AFTER_MS = 100;
/** A format's header, and the line and the record of a row. */
const FORMATS = {
  lines: { header: '', line: (row) => `${row.id} ${row.note}` },
  csv: { header: 'id,note\n', line: (row) => `${row.id},${row.note}`, record: JSON.stringify },
  jsonl: { header: '', line: JSON.stringify },
};

const directory = fs.mkdtempSync(join(tmpdir(), 'relevo-files-'));
let cluster, relevo;
beforeAll(async () => {
  const settings = {
    'group.consumer.heartbeat.interval.ms': 200,
    'group.consumer.disconnect.grace.ms': 500,
  };
  cluster = await startCluster({ brokers: 1, settings });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  fs.rmSync(directory, { recursive: true });
});

test.concurrent.for(historySeeds(3))('history %i', async (seed, { expect, onTestFinished }) => {
  const random = new Prng(seed);
  const [name, format] = [`history-${seed}`, Object.keys(FORMATS)[seed % 3]];
  const place = (kind) => [join(directory, name, kind), FORMATS[format], random.split(kind)];
  const logs = Object.entries(ROTATIONS).map(([kind, how]) => rotatedLog(how, ...place(kind)));
  const table = overwrittenTable(...place('overwritten'));
  const files = [...logs, table];
  const paths = files.map(({ glob }) => glob);
  const source = { kind: 'files', format, paths, flushAfter: FLUSH_AFTER_MS };
  const worker = workerOf({ name, partitions: seed % 2 ? 3 : 1, source });
  onTestFinished(() => worker.end('SIGKILL'));

  const arrived = async (wanted) => {
    let missing;
    const isComplete = async () => {
      if (!worker.followAdvice()) return true;
      const found = await recordsByFolder(name);
      missing = wanted.filter(({ kind, written }) => (found[kind]?.length ?? 0) < written.length);
      return missing.length === 0;
    };
    const state = () => [missing?.map(({ kind }) => kind), worker.output()];
    await until('all records', isComplete, { everyMs: 200, state });
    expect(worker.followAdvice(), worker.output()).toBe(true);
  };
  const write = (isWatched) => Promise.all(logs.map((log) => log.act(isWatched)));

  worker.start();
  await arrived(files);
  for (const signal of random.shuffled(['SIGKILL', 'SIGTERM'])) {
    const ending = pause(random.integer(0, 900)).then(() => worker.end(signal));
    const isOverwrittenEarly = random.chance(0.5);
    if (isOverwrittenEarly) table.overwrite();
    await Promise.all([write(true), ending]);
    if (!isOverwrittenEarly) table.overwrite();
    await write(false);
    worker.start();
    // A version that is overwritten before it was read is gone for every reader.
    await arrived([table]);
  }
  await write(true);
  for (const log of logs) log.finish();
  await arrived(files);
  await worker.end('SIGTERM');
  const found = await recordsByFolder(name);
  for (const { kind, written, hasOneKey } of files) {
    const ordered = (values) => (hasOneKey ? values : values.toSorted());
    expect.soft(ordered(found[kind]), kind).toEqual(ordered(written));
  }
});

function rotatedLog(rotation, folder, { header, line, record = line }, random) {
  fs.mkdirSync(folder, { recursive: true });
  const at = (name) => join(folder, name);
  const written = [];
  let [rotations, buffered, file] = [0, Buffer.alloc(0), -1];
  const open = () => {
    file = fs.openSync(at(rotation.current?.(rotations) ?? 'app.log'), rotation.keepsOpen ?? 'a');
    fs.writeSync(file, header);
  };
  const flush = (keptBytes = 0) => {
    buffered = buffered.subarray(fs.writeSync(file, buffered, 0, buffered.length - keptBytes));
  };
  const append = (keptBytes = 0) => {
    for (let left = random.pick([1, 2, 30]); left > 0; left--) {
      const row = { id: `${written.length}`, note: 'é'.repeat(random.integer(5, 30)) };
      written.push(record(row));
      buffered = Buffer.concat([buffered, Buffer.from(`${line(row)}\n`)]);
    }
    flush(keptBytes);
  };
  const close = () => (flush(), fs.closeSync(file));
  const rotate = async () => {
    if (!rotation.keepsOpen) close();
    await rotation.rotate(at, ++rotations);
    if (!rotation.keepsOpen) open();
    if (random.chance(0.5)) append();
    await rotation.afterwards?.(at, rotations);
  };
  open();
  append();
  return {
    kind: basename(folder),
    glob: at(random.pick(rotation.globs)),
    hasOneKey: rotation.current === undefined,
    written,
    finish: () => (append(), close()),
    async act(isWatched) {
      for (let steps = random.integer(0, 5); steps > 0; steps--) {
        if (random.chance(0.35)) await rotate();
        else append(random.pick([0, random.integer(1, 9)]));
        // The pauses are part of the history. The shortest one lets the file system's clock advance.
        await pause(isWatched ? random.pick([10, 10, 50, 4 * FLUSH_AFTER_MS]) : 10);
      }
    },
  };
}

/** Each version differs from the one before in a single row, and may be longer. */
function overwrittenTable(folder, { header, line, record = line }, random) {
  fs.mkdirSync(folder, { recursive: true });
  const rows = Array.from({ length: 200 }, (_, id) => ({ id: `${id}`, note: 'x'.repeat(20) }));
  const [glob, written] = [join(folder, 'table'), []];
  const overwrite = () => {
    rows[random.pick([0, 100])].note = `${written.length}`.padEnd(20, 'y');
    if (random.chance(0.3)) rows.push({ id: `${rows.length}`, note: 'new' });
    const end = header && random.chance(0.5) ? '' : '\n';
    fs.writeFileSync(glob, header + rows.map((row) => line(row)).join('\n') + end);
    written.push(...rows.map((row) => record(row)));
  };
  overwrite();
  return { kind: basename(folder), glob, hasOneKey: true, written, overwrite };
}

function workerOf(pipeline) {
  const file = join(directory, `${pipeline.name}.yaml`);
  fs.writeFileSync(file, JSON.stringify(pipeline));
  const command = [CLI, 'connect', 'run', file, '-b', cluster.bootstrap.join()];
  let child, output, hasEnded;
  const start = () => {
    [output, hasEnded] = ['', false];
    const collect = (text) => (output += text);
    child = new LineProcess(process.execPath, command, { onLine: collect, onErrors: collect });
    void child.ended().then(() => (hasEnded = true));
  };
  return {
    start,
    output: () => output,
    end: (signal) => (child.signal(signal), child.ended()),
    /** False: the worker has stopped for a cause that the manual does not list. */
    followAdvice() {
      if (!hasEnded) return true;
      const archives = /only gzip can be read. Unpack (.*?) in place/.exec(output)?.[1];
      if (archives === undefined) return false;
      // The names in the message are outdated if the log was rotated since.
      const named = archives.split(', ').filter((path) => fs.existsSync(path));
      for (const path of named) unpack(path);
      start();
      return true;
    },
  };
}

/** The next rotation would overwrite app.log.1, so the file gets a number of its own. */
function unpack(path) {
  const target = path.replace(/\.xz$/, '');
  execFileSync('xz', ['--decompress', path]);
  fs.renameSync(target, `${target}.${fs.statSync(target).ino}`);
}

async function recordsByFolder(topic) {
  const found = {};
  for await (const batch of readTopic(relevo, topic, AbortSignal.timeout(60_000)))
    for (const { key, value } of batch) {
      const folder = basename(dirname(Buffer.from(key).toString()));
      (found[folder] ??= []).push(Buffer.from(value).toString());
    }
  return found;
}

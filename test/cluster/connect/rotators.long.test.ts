/** The file source beside the libraries that rotate the logs of Node.js services. Each log has several readers. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createPipeline } from '@relevo/connect';
import { afterAll, beforeAll, test } from 'vitest';
import { fromNpm, required } from '../../interop/install.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { pause, until } from '../../lib/wait.ts';
import { RELEASES, earlierWriter, hasCommit } from '../../upgrade/earlier-version.ts';

const ROTATORS = fromNpm(
  'rotators.mjs',
  'pm2@7.1.5',
  'pm2-logrotate@3.0.0',
  'rotating-file-stream@4.0.0',
  // Version 3 pads the number in a name with a zero.
  'rotating-file-stream-3@npm:rotating-file-stream@3.2.10',
  'pino-roll@4.0.0',
  'winston@3.19.0',
  'winston-daily-rotate-file@5.0.0',
);
const [RFS, WINSTON] = ['rotating-file-stream', 'winston-daily-rotate-file'];
/** A library, its options, and the globs that users would write. */
const LOGS = [
  ['pm2', {}, ['*.log', 'app-out.log']],
  ['pm2', { compress: 'true' }, ['*.log', '*']],
  [RFS, {}, ['*.log', 'app.log']],
  [RFS, { version: 3 }, ['*.log', 'app.log']],
  [RFS, { compress: 'gzip' }, ['*.log', '*']],
  [RFS, { rotate: 9, compress: 'gzip' }, ['*.log', 'app.log*']],
  [RFS, { datedBy: '_' }, ['*.log', 'app.log']],
  [RFS, { datedBy: '_', compress: 'gzip' }, ['*.log']],
  ['pino-roll', {}, ['*.log']],
  [
    'pino-roll',
    { symlink: true, frequency: 'daily', dateFormat: 'yyyy-MM-dd' },
    ['*.log', 'current.log'],
  ],
  [WINSTON, {}, ['*.log', '*.log*']],
  [WINSTON, { zippedArchive: true }, ['*.log', '*.log*']],
  [WINSTON, { zippedArchive: true, extension: '.log', filename: 'app-%DATE%' }, ['*.log']],
  [WINSTON, { createSymlink: true }, ['*.log', 'current.log']],
  [
    WINSTON,
    { createSymlink: true, zippedArchive: true, extension: '.log', filename: 'app-%DATE%' },
    ['*.log', 'current.log'],
  ],
] as const;
/** The lines of each write, 300 in all. A write of 50 lines fills the file. */
const WRITES = [10, 50, 10, 50, 50, 10, 50, 50, 10, 10];
const FILLING = 50;

const directory = mkdtempSync(join(tmpdir(), 'relevo-rotators-'));
let command, earlier, createEarlier;
beforeAll(async () => {
  command = required('rotators', ROTATORS);
  if (!hasCommit(RELEASES[20])) return;
  earlier = earlierWriter(RELEASES[20]);
  const module = join(earlier.folder, 'packages/connect/dist/connectors/files/source.js');
  createEarlier = (await import(module)).create;
}, 600_000);
afterAll(() => {
  earlier?.remove();
  rmSync(directory, { recursive: true });
});

test.concurrent.for(LOGS)(
  '%s %j: each line is sent once',
  async ([library, options, globs], context) => {
    const log = logOf(library, options, context);
    const readers = [];
    const readerFor = (what, glob, from?) => {
      const reader = readerOf(join(log.folder, glob), from);
      readers.push([`${glob}, ${what}`, reader]);
      return reader;
    };
    await log.write(WRITES[0]);
    const running = globs.map((glob) => readerFor('running', glob));
    const restarted = globs.map((glob) => readerFor('restarted after each write', glob));
    const stopped = globs.map((glob) => readerFor('stopped', glob));
    const stops = running.map((reader) => reader.follow(context));
    for (const reader of running) await until('the first lines', () => reader.lines.length > 0);
    for (const reader of [...restarted, ...stopped]) await reader.once();
    for (const [step, count] of WRITES.slice(1).entries()) {
      await log.write(count);
      for (const reader of restarted) await reader.once();
      for (const [at, reader] of restarted.entries())
        readerFor(`stopped after write ${step + 1}`, globs[at], reader);
    }
    for (const reader of running)
      await until('the last line', () => reader.lines.includes(log.lines.at(-1)));
    await Promise.all(stops.map((stop) => stop()));
    for (const [name, reader] of readers) {
      await reader.once();
      context.expect.soft(numbersOf(reader.lines.toSorted()), name).toBe('0-299');
      for (const lines of reader.byKey.values())
        context.expect
          .soft(numbersOf(lines), `${name}, in order`)
          .toBe(numbersOf(lines.toSorted()));
    }
  },
);

test.runIf(hasCommit(RELEASES[20])).concurrent.for(LOGS)(
  '%s %j: the positions of an earlier release go on without a repeat or a gap',
  async ([library, options, globs], context) => {
    const log = logOf(library, options, context);
    const released = globs.map((glob) => readerOf(join(log.folder, glob)));
    const heirs = [];
    for (const count of WRITES.slice(0, 6)) {
      await log.write(count);
      for (const { reader, isPrompt } of heirs) if (isPrompt) await reader.once();
      for (const [at, old] of released.entries()) {
        await old.once(createEarlier);
        for (const isPrompt of [true, false]) {
          const reader = readerOf(join(log.folder, globs[at]), old);
          const name = `${globs[at]}, from line ${log.lines.length}, ${isPrompt ? 'at once' : 'later'}`;
          heirs.push({ name, reader, isPrompt, sent: [...old.lines], written: log.lines.length });
          if (isPrompt) await reader.once();
        }
      }
    }
    await log.write(10);
    for (const { name, reader, sent, written } of heirs) {
      await reader.once();
      const own = reader.lines.slice(sent.length);
      const repeats = own.filter((line, at) => sent.includes(line) || own.indexOf(line) < at);
      const gaps = log.lines.slice(written).filter((line) => !own.includes(line));
      context.expect
        .soft(`repeats: ${numbersOf(repeats)}; gaps: ${numbersOf(gaps)}`, name)
        .toBe('repeats: ; gaps: ');
    }
  },
);

test.concurrent.for([
  ['pm2', { retain: '1' }, 'app-out.log'],
  [RFS, { rotate: 1, compress: 'gzip' }, '*.log'],
  [RFS, { maxFiles: 1 }, 'app.log'],
  ['pino-roll', { limit: { count: 1 } }, '*.log'],
  [WINSTON, { maxFiles: 2, zippedArchive: true }, '*.log'],
] as const)(
  '%s %j: lines that are deleted unread give a warning',
  async ([library, options, glob], context) => {
    const log = logOf(library, options, context);
    const reader = readerOf(join(log.folder, glob));
    await log.write(10);
    await reader.once();
    for (const count of [50, 50, 50, 10]) await log.write(count);
    await reader.once();
    context.expect(numbersOf(reader.lines.toSorted())).toMatch(/^0-9 (60|110)-169$/);
    context.expect(reader.warnings.join()).toMatch(/is lost/);
  },
);

/** Such as "0-9 60-169". */
function numbersOf(lines: readonly string[]): string {
  const runs: [number, number][] = [];
  for (const number of lines.map((line) => Number.parseInt(line, 10))) {
    const last = runs.at(-1);
    if (last?.[1] === number - 1) last[1] = number;
    else runs.push([number, number]);
  }
  return runs.map((run) => run.join('-')).join(' ');
}

function logOf(library, options, { onTestFinished }) {
  const folder = join(mkdtempSync(join(directory, 'log-')), 'logs');
  mkdirSync(folder);
  const [program, ...args] = [...command, library, folder, JSON.stringify(options)];
  const writer = new LineProcess(program, args);
  onTestFinished(() => (writer.signal('SIGKILL'), writer.ended()));
  const lines: string[] = [];
  return {
    folder,
    lines,
    async write(count) {
      const number = (at) => String(lines.length + at).padStart(3, '0');
      const added = Array.from({ length: count }, (_, at) => `${number(at)} an order was paid`);
      lines.push(...added);
      await writer.ask(JSON.stringify({ text: `${added.join('\n')}\n`, fills: count === FILLING }));
      // The pause is part of the history: it lets the file system's clock advance.
      await pause(10);
    },
  };
}

/** Keeps a source's positions and records, as a worker's commits would. It goes on where `from` is. */
function readerOf(paths: string, from?) {
  const positions = new Map(from?.positions);
  const lines: string[] = [...(from?.lines ?? [])];
  const byKey = new Map<string, string[]>();
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, warn: (text) => warnings.push(text), error() {} };
  const createCurrent = async (settings) => {
    const document = { name: 'logs', source: { kind: 'files', ...settings } };
    return (await createPipeline(document, directory, { logger })).connector;
  };
  const read = async (create, follow, signal) => {
    const source = await create({ paths, follow, flushAfter: 100 }, { directory, logger });
    for await (const batch of source.read(new Map(positions), signal)) {
      for (const [name, position] of Object.entries(batch.positions))
        if (position === null) positions.delete(name);
        else positions.set(name, JSON.parse(JSON.stringify(position)));
      for (const { key, value } of batch.records) {
        const line = Buffer.from(value).toString();
        lines.push(line);
        byKey.set(`${key}`, [...(byKey.get(`${key}`) ?? []), line]);
      }
    }
  };
  return {
    positions,
    lines,
    byKey,
    warnings,
    /** Runs until nothing is left to read. With `follow: false`, a glob that matches archives would be refused. */
    once(create = createCurrent) {
      return read(idling(create), true, new AbortController().signal);
    },
    follow({ onTestFinished }) {
      const stopping = new AbortController();
      const ended = read(createCurrent, true, stopping.signal);
      const stop = () => (stopping.abort(), ended);
      onTestFinished(stop);
      return stop;
    },
  };
}

/** Makes a source end at its first batch without a file, which it yields when it is idle. */
const idling =
  (create) =>
  async (...args) => {
    const source = await create(...args);
    return {
      async *read(positions, signal) {
        for await (const batch of source.read(positions, signal)) {
          yield batch;
          if (batch.position === undefined) return;
        }
      },
    };
  };

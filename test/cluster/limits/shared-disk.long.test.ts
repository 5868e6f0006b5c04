/**
 * The three brokers of `npm start` share one disk. When other programs saturate it, all three are slow, and
 * degrading one of them would help nobody. This test slows the whole machine, so run nothing beside it.
 */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { compilePreload } from '../../bench/overload/faults/preload.ts';
import { median, percentile } from '../../lib/figures.ts';
import { START_MS, npmStart } from '../../lib/npm-start.ts';
import { pause } from '../../lib/wait.ts';
import { scratchDirectory } from '../host/machine.ts';

/** The controller judges the last four seconds, and takes a disk for slow if three in four syncs last longer than `SLOW_MS`. */
const [WINDOW_MS, SLOW_MS] = [4000, 25];
const LOAD_MS = 3 * WINDOW_MS;
const WRITERS_MAX = 16;
const WRITER_MIB = 64;

/** The second topic leaves two brokers idle. Their syncs are smaller, and so may be quicker than those of the third. */
const TOPICS = {
  'on-all': [
    [1, 2, 3],
    [2, 3, 1],
    [3, 1, 2],
  ],
  'on-one': [[2]],
};

test(
  'a saturated disk degrades nobody',
  async ({ annotate }) => {
    const { send, degradations } = await startWarm();
    const directory = scratchDirectory();
    const sync = await openProbe(directory);
    const quietMs = median(await timesOf(sync, 1000));
    const writers = await saturate(directory, sync);
    await annotate(`a sync took ${quietMs.toFixed(1)} ms before ${writers} writers began`);

    for (const topic of Object.keys(TOPICS)) {
      const times = await Promise.all([
        timesOf(sync, LOAD_MS),
        timesOf(() => send(topic), LOAD_MS),
      ]);
      const [syncMs, sendMs] = times.map((each) => Math.round(percentile(each, 0.25)));
      await annotate(
        `${topic}: three in four syncs took ${syncMs} ms or more, and sends ${sendMs} ms`,
      );
      expect(degradations()).toEqual([]);
      // Otherwise the controller had nothing to decide.
      expect(syncMs, 'the disk is saturated').toBeGreaterThan(Math.max(SLOW_MS, 4 * quietMs));
      expect(sendMs, 'the brokers feel it').toBeGreaterThan(SLOW_MS);
    }
  },
  START_MS + 120_000,
);

test(
  'the same cluster degrades a broker that is slow alone, within the same time',
  async () => {
    const directory = scratchDirectory();
    const control = join(directory, 'control');
    const environment = { LD_PRELOAD: compilePreload(directory), SLOWDISK: control };
    const { data, send, degradations } = await startWarm(environment);
    writeFileSync(control, `${join(data, 'broker-2')}/ ${4 * SLOW_MS} 0`);
    await timesOf(() => send('on-all'), LOAD_MS);
    expect(degradations()).toMatchObject([{ broker: 2, reason: expect.stringContaining('syncs') }]);
  },
  START_MS + 120_000,
);

/** Resolves when the controller knows how quick the disk usually is. */
async function startWarm(environment = {}) {
  const { bootstrap, data } = await npmStart(environment);
  const relevo = await Relevo.connect({ bootstrap, logger: console });
  onTestFinished(() => relevo.close({ timeoutMs: 0 }));
  for (const [topic, assignment] of Object.entries(TOPICS))
    await relevo.admin.createTopic({ topic, assignment });
  const producer = relevo.producer();
  const send = (topic: string) =>
    producer.send(
      Array.from({ length: 30 }, (_, key) => ({ topic, key: `${key}`, value: 'x'.repeat(200) })),
    );
  await timesOf(() => send('on-all'), WINDOW_MS);
  const degradations = (): unknown[] =>
    [1, 2, 3]
      .flatMap((id) => readFileSync(join(data, `broker-${id}.log`), 'utf8').split('\n'))
      .filter((line) => line.includes('"broker degraded"'))
      .map((line): unknown => JSON.parse(line));
  return { data, send, degradations };
}

/** Returns a function that writes one byte and syncs it. */
async function openProbe(directory: string): Promise<() => Promise<void>> {
  const file = await open(join(directory, 'probe'), 'w');
  onTestFinished(() => file.close());
  return () => file.write('x', 0).then(() => file.datasync());
}

/** Adds writers until syncs are slow, because disks differ. Each overwrites and syncs its own file until the test ends. Returns their number. */
async function saturate(directory: string, sync: () => Promise<void>): Promise<number> {
  const writers: Promise<void>[] = [];
  let isOver = false;
  onTestFinished(async () => {
    isOver = true;
    await Promise.all(writers);
  });
  const write = async (file: string): Promise<void> => {
    const options = [
      'if=/dev/zero',
      `of=${file}`,
      'bs=1M',
      `count=${WRITER_MIB}`,
      'conv=notrunc,fdatasync',
    ];
    while (!isOver) await promisify(execFile)('dd', options);
  };
  while (writers.length < WRITERS_MAX) {
    for (const _ of [1, 2]) writers.push(write(join(directory, `writer-${writers.length}`)));
    if (percentile(await timesOf(sync, 1000), 0.25) > 3 * SLOW_MS) break;
  }
  return writers.length;
}

/** Repeats `action` for `forMs`, and returns how long each call took. A pause between calls keeps quick moments from filling the list. */
async function timesOf(action: () => Promise<unknown>, forMs: number): Promise<number[]> {
  const times: number[] = [];
  for (const endMs = performance.now() + forMs; performance.now() < endMs; await pause(20)) {
    const startMs = performance.now();
    await action();
    times.push(performance.now() - startMs);
  }
  return times;
}

/** What holds for the file sink on every store. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { verifyPipeline } from '@relevo/connect';
import { expect, onTestFinished, test } from 'vitest';
import { filesIn } from '../../lib/servers/file-store.ts';
import type { FileStore } from '../../lib/servers/file-store.ts';
import { until } from '../../lib/wait.ts';

const { signal } = new AbortController();

/** Runs the pipeline until it has taken `count` records. */
export async function deliver(stage, pipeline, count: number): Promise<void> {
  const worker = await stage.start(pipeline);
  const taken = () => [
    ...new Map(worker.statuses.map(({ task, records }) => [task, records])).values(),
  ];
  const all = until(`${count} records`, () => taken().reduce((a, b) => a + b, 0) >= count, {
    state: () => stage.lines,
  });
  await Promise.race([all, worker.ended]);
  await worker.stop();
}

export const verify = async (stage, pipeline) =>
  verifyPipeline(stage.relevo, await stage.pipeline(pipeline));

export function fileSinkSuite(stage, store: () => FileStore): void {
  /** Takes the worker's place, to stop between any two calls. */
  async function direct(folder) {
    const sink = { ...store().sink(folder), format: 'lines' };
    const { connector } = await stage.pipeline({ name: 'direct', topics: 't', sink });
    onTestFinished(() => connector.close());
    return {
      connector,
      open: (offset, checkpoint) =>
        connector.open({ topic: 't', topicId: 'id', partition: 0, offset, checkpoint, signal }),
      staged: async (writer, offsets) => {
        const records = offsets.map((offset) => ({
          offset,
          timestamp: (offset % 2) * 86_400_000,
          value: Buffer.from(`${offset}`),
        }));
        await writer.write(records.map(connector.convert), offsets.at(-1) + 1);
        return writer.checkpoint();
      },
      state: async () => {
        const copy = await store().download(folder);
        const lines = filesIn(join(copy, 't')).flatMap((file) =>
          readFileSync(file, 'utf8').trim().split('\n'),
        );
        return { visible: lines.sort().join(''), staged: filesIn(join(copy, '_staging')).length };
      },
    };
  }

  test('a worker that wakes up neither repeats its records nor removes those of its successor', async () => {
    const { open, staged, state } = await direct('woken ä+%20&#');
    const frozen = await open(0, '');
    const first = await staged(frozen, [0, 1]);
    expect(await state()).toEqual({ visible: '', staged: 2 });
    const [successor] = await Promise.all([open(2, first), open(2, first)]);
    expect(await state()).toEqual({ visible: '01', staged: 0 });
    const second = await staged(successor, [2, 3]);
    await frozen.committed(first);
    await staged(frozen, [2, 3, 4]);
    await successor.committed(second);
    expect(await state()).toEqual({ visible: '0123', staged: 0 });
  });

  test('check leaves nothing behind', async () => {
    const { connector } = await direct('checked/deep');
    expect(await connector.check(signal)).toEqual([expect.stringContaining('can write')]);
    expect(filesIn(await store().download('checked'))).toEqual([]);
  });

  test.each(['jsonl', 'parquet'])('a %s file of several parts equals the topic', async (format) => {
    const name = `${store().sink('').kind}-${format}`;
    await stage.write(
      name,
      Array.from({ length: 60 }, () => ({ value: randomBytes(80_000) })),
    );
    const pipeline = { name, topics: name, sink: { ...store().sink(name), format, folders: '' } };
    await deliver(stage, pipeline, 60);
    expect(await verify(stage, pipeline)).toMatchObject({ counts: { equal: 60 }, differences: [] });
    expect(filesIn(await store().download(name))).toHaveLength(1);
  });
}

/** The result of `check`, or its error as text. */
export async function check(stage, sink): Promise<string> {
  const { connector } = await stage.pipeline({ name: 'checked', topics: 't', sink });
  return connector
    .check(signal)
    .then(String, String)
    .finally(() => connector.close());
}

export function frozenServerTest(stage, server): void {
  test('a frozen server times out, and the pipeline goes on when it wakes up', async () => {
    await stage.write('frozen', [{ value: 'a' }]);
    server().signal('SIGSTOP');
    const sink = { ...server().sink('frozen'), timeout: '2s', maxAge: 1 };
    await stage.start({ name: 'frozen', topics: 'frozen', sink });
    await until('a timeout', () => stage.lines.join().includes('no answer within')).finally(() =>
      server().signal('SIGCONT'),
    );
    await until(
      'the file',
      async () => filesIn(await server().download('frozen/frozen')).length === 1,
    );
  });
}

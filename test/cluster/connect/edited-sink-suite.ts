/** What all sinks for tables do when their file is copied or edited, or their table is replaced. */
import { checkPipeline, resetPipeline } from '@relevo/connect';
import { expect } from 'vitest';
import { reaches } from './table-sink-suite.ts';

interface Target {
  /** Creates a table with the key `id`. With `isElsewhere`, it is in a second database. */
  create(table: string, isElsewhere?: boolean): Promise<unknown>;
  drop(table: string): Promise<unknown>;
  count(table: string, isElsewhere?: boolean): Promise<number>;
  /** The settings of a sink that writes to the table. */
  sink(table: string, isElsewhere?: boolean): object;
}

/** Writes the rows with the ids `from` to `to - 1`, over two partitions. */
export const writeRows = (stage, topic, from, to) =>
  stage.write(
    topic,
    Array.from({ length: to - from }, (_, at) => from + at).map((id) => ({
      partition: id % 2,
      key: JSON.stringify({ id }),
      value: JSON.stringify({ id }),
    })),
    2,
  );

export const findingsOf = async (stage, document, level) =>
  (await checkPipeline(stage.relevo, await stage.pipeline(document), { sample: 0 })).findings
    .filter((each) => each.level === level)
    .map(({ text }) => text)
    .join('\n');

/** Expects `check` and `run` to say what differs, and to offer both ways. Returns the file that goes on. */
export async function expectRefusal(stage, document, what: RegExp) {
  const said = await findingsOf(stage, document, 'failed');
  expect(said).toMatch(what);
  const [accept, acceptChange] = /acceptChange: (\w+)/.exec(said) ?? [];
  await expect((await stage.start(document)).ended).rejects.toThrow(
    new RegExp(`${what.source}.*another "name".*${accept}.*relevo connect reset`),
  );
  return { ...document, acceptChange };
}

export function editedSinkTests(test, stage, target: Target) {
  const fileOf = (name, table = name, isElsewhere = false) => ({
    name,
    topics: name,
    sink: target.sink(table, isElsewhere),
  });
  /** Starts a pipeline, and waits until it has written ten rows. */
  async function begin(name) {
    await target.create(name);
    await writeRows(stage, name, 0, 10);
    const worker = await stage.start(fileOf(name));
    await reaches(worker, () => target.count(name), 10);
    return worker;
  }
  async function expectCopy(document, table, count, isElsewhere = false) {
    const worker = await stage.start(document);
    await reaches(worker, () => target.count(table, isElsewhere), count);
    await worker.stop();
  }

  test('a copied file with another table gets no work, even if it accepts the change', async () => {
    const original = await begin('copied');
    await target.create('copied_2');
    const accepted = await expectRefusal(
      stage,
      fileOf('copied', 'copied_2'),
      /writes the \w+ copied_2 in place of the \w+ copied\b/,
    );
    const copy = await stage.start(accepted);
    await reaches(copy, () => stage.lines.some((line) => /stands by.*"copied"/.test(line)), true);
    await writeRows(stage, 'copied', 10, 100);
    await reaches(original, () => target.count('copied'), 100);
    await original.stop();
    await writeRows(stage, 'copied', 100, 104);
    await reaches(copy, () => target.count('copied_2'), 4);
  });

  test('after an edit of the table, a reset starts again', async () => {
    await (await begin('edited')).stop();
    await target.create('edited_2');
    const edited = fileOf('edited', 'edited_2');
    await expectRefusal(stage, edited, /edited_2 in place of/);
    await resetPipeline(stage.relevo, await stage.pipeline(edited), { execute: true });
    await expectCopy(edited, 'edited_2', 10);
  });

  test('a table that is created again stops the sink, and each time needs its own acceptance', async () => {
    const recreate = async () => {
      await target.drop('recreated');
      await target.create('recreated');
    };
    await (await begin('recreated')).stop();
    await recreate();
    const accepted = await expectRefusal(stage, fileOf('recreated'), /recreated was dropped/);
    await writeRows(stage, 'recreated', 10, 14);
    const worker = await stage.start(accepted);
    await reaches(worker, () => target.count('recreated'), 4);
    await recreate();
    await expect(worker.ended).rejects.toThrow(/recreated was dropped|there is no table/);
    await expectRefusal(stage, accepted, /recreated was dropped/);
  });

  test('a database without the offsets is new', async () => {
    await (await begin('moved')).stop();
    await target.create('moved', true);
    const accepted = await expectRefusal(stage, fileOf('moved', 'moved', true), /database is new/);
    await writeRows(stage, 'moved', 10, 14);
    await expectCopy(accepted, 'moved', 4, true);
    await writeRows(stage, 'moved', 14, 16);
    await expectCopy(fileOf('moved', 'moved', true), 'moved', 6, true);
  });
}

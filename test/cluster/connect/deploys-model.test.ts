/**
 * Random deploys of two pipelines: a source sends the changes in a file to a topic, and a sink
 * applies them to a table of PostgreSQL. Each history edits one pipeline, and deploys it rolling or
 * with a stop, while changes arrive, the sink falls behind and the topic grows.
 *
 * The outputs must end as the new version alone would leave them. If the deploy is refused, it must
 * not have written. The user then goes back to the old version, or resets the new one.
 */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { resetPipeline, runPipeline } from '@relevo/connect';
import { Prng } from '@relevo/simulation/world/prng';
import { Pool } from 'pg';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { postgresPrograms, startPostgres } from '../../lib/servers/postgres.ts';
import { until } from '../../lib/wait.ts';
import { connectStage } from './stage.ts';

const KEYS = 12;
const DATABASES = ['postgres', 'other'];

interface Edit {
  readonly of: 'source' | 'sink';
  /** The edit gives the pipeline another target. No other edit may be refused. */
  readonly replaces?: boolean;
  readonly needsStop?: boolean;
  /** Returns the settings that change. It runs when the new version is about to start. */
  apply(history: History, old): object | Promise<object>;
}

const withSink = (old, settings) => ({ sink: { ...old.sink, ...settings } });
const EDITS: Readonly<Record<string, Edit>> = {
  'the same source': { of: 'source', apply: () => ({}) },
  'more partitions for new topics': { of: 'source', apply: () => ({ partitions: 7 }) },
  'keys in more partitions': { of: 'source', apply: () => ({ keyPartitions: 9 }) },
  'another topic to write': {
    of: 'source',
    replaces: true,
    apply: ({ name }) => ({ topic: `${name}_second` }),
  },
  'a renamed sink': {
    of: 'sink',
    needsStop: true,
    apply: ({ name }) => ({ name: `${name}_renamed` }),
  },
  'another address of the database': {
    of: 'sink',
    apply: (_, old) => withSink(old, { url: `${old.sink.url}?application_name=moved` }),
  },
  'an added topic to read': {
    of: 'sink',
    apply: async (history) => ({ topics: [history.name, await history.fillSecondTopic()] }),
  },
  'another topic to read': {
    of: 'sink',
    replaces: true,
    apply: async (history) => ({ topics: [await history.fillSecondTopic()] }),
  },
  'another table': {
    of: 'sink',
    replaces: true,
    async apply(history, old) {
      const changed = withSink(old, { table: `${history.name}_second` });
      await recreateTable(changed);
      return changed;
    },
  },
  'another database': {
    of: 'sink',
    replaces: true,
    async apply(_, old) {
      const changed = withSink(old, { url: urlOf('other') });
      await recreateTable(changed);
      return changed;
    },
  },
  'a recreated table': {
    of: 'sink',
    replaces: true,
    needsStop: true,
    apply: (_, old) => recreateTable(old).then(() => ({})),
  },
};

let server;
const pools = new Map<string, Pool>();
const stage = connectStage({ 'group.consumer.heartbeat.interval.ms': 200 });
const urlOf = (database) => server.url.replace(/[^/]*$/, database);
const sql = async ({ sink }, text) =>
  (await pools.get(new URL(sink.url).pathname.slice(1)).query(text)).rows;
const recreateTable = (document) =>
  sql(
    document,
    `DROP TABLE IF EXISTS ${document.sink.table}; CREATE TABLE ${document.sink.table} (id int PRIMARY KEY, version int)`,
  );
const rowsOf = (document) => sql(document, `SELECT * FROM ${document.sink.table} ORDER BY id`);

describe.skipIf(postgresPrograms() === undefined)('a deploy is right or refused', () => {
  beforeAll(async () => {
    server = await startPostgres();
    await server.query('CREATE DATABASE other');
    for (const name of DATABASES)
      pools.set(name, new Pool({ connectionString: urlOf(name), max: 3 }));
    const transform = 'export default (record) => ({ ...record, key: { id: record.value.id } });';
    writeFileSync(join(stage.directory, 'by-id.mjs'), transform);
  });
  afterAll(async () => {
    await Promise.all([...pools.values()].map((pool) => pool.end()));
    await server?.stop();
  });

  const names = Object.keys(EDITS);
  const histories = historySeeds(names.length).map((seed) => [seed, names[seed % names.length]]);
  test.concurrent.for(histories)('history %i: %s', async ([seed, editName], context) => {
    const [random, edit] = [new Prng(seed), EDITS[editName]];
    const history = new History(`deploy_${seed}`, random, context);
    const old = await history.begin();
    const isRolling = !edit.needsStop && random.chance(0.5);
    const workers = {
      source: await history.start(old.source),
      sink: await history.start(old.sink),
    };
    await history.expectTable(old.sink, workers.sink);
    const isBehind = !(edit.of === 'sink' && isRolling) && random.chance(0.6);
    if (isBehind) await workers.sink.stop();
    await history.goOn();
    await history.expectTopic(old.source, workers.source);

    if (!isRolling) await workers[edit.of].stop();
    await history.goOn();
    const next = {
      ...old,
      [edit.of]: { ...old[edit.of], ...(await edit.apply(history, old[edit.of])) },
    };
    const deployed = await history.start(next[edit.of]);
    await history.goOn();
    if (isRolling && random.chance(0.5)) await history.expectTopic(old.source, workers.source);
    await workers[edit.of].stop();
    await history.goOn();
    workers[edit.of] = deployed;
    if (edit.of === 'source' && isBehind) {
      if (!edit.replaces && next.source.keyPartitions === undefined)
        await history.expectTopic(next.source, deployed);
      workers.sink = await history.start(old.sink);
    }

    let final = next;
    if (edit.replaces) {
      const hasWritten = () => history.hasWritten(old[edit.of], next[edit.of]);
      await until(
        'the refusal',
        async () => deployed.refusal !== undefined || (await hasWritten()),
      );
      context.expect(await hasWritten(), 'a new target has only the later records').toBe(false);
      context
        .expect(deployed.refusal)
        .toMatch(/acceptChange: .*connect reset|connect reset.*acceptChange: /s);
      if (!edit.needsStop && random.chance(0.5)) final = old;
      else await history.reset(next[edit.of]);
      workers[edit.of] = await history.start(final[edit.of]);
    }
    await history.goOn();
    await history.expectTopic(final.source, workers.source);
    if (final.sink.topics.includes(history.name) && final.source.topic !== history.name) return;
    await history.expectTable(final.sink, workers.sink);
    await workers.sink.stop();
    await history.expectTable(final.sink);
  });
});

class History {
  readonly name: string;
  readonly #random: Prng;
  readonly #context;
  readonly #file: string;
  /** The changes in the file, and those in the second topic of a sink. */
  readonly #changes = [];
  readonly #others = [100, 101, 102].map((id) => ({ id, version: 0 }));
  #partitions: number;

  constructor(name: string, random: Prng, context) {
    this.name = name;
    this.#random = random;
    this.#context = context;
    this.#file = join(stage.directory, `${name}.jsonl`);
    this.#partitions = random.integer(1, 2);
  }

  /** Writes each row once, and returns the first version of the pipelines. */
  async begin() {
    const { name } = this;
    const source = {
      name: `${name}_in`,
      source: { kind: 'files', paths: this.#file, format: 'jsonl' },
      transform: './by-id.mjs',
      topic: name,
    };
    const sink = {
      name: `${name}_out`,
      topics: [name],
      sink: { kind: 'postgres', url: urlOf('postgres'), table: name },
    };
    await stage.relevo.admin.createTopic({ topic: name, partitions: this.#partitions });
    await recreateTable(sink);
    for (let id = 0; id < KEYS; id++) this.#change(id);
    return { source, sink };
  }

  /** Changes some rows, and may add partitions first. */
  async goOn(): Promise<void> {
    if (this.#random.chance(0.3))
      await stage.relevo.admin.createPartitions(this.name, ++this.#partitions);
    for (let left = this.#random.integer(1, 6); left > 0; left--)
      this.#change(this.#random.integer(0, KEYS - 1));
  }

  async fillSecondTopic(): Promise<string> {
    const topic = `${this.name}_second`;
    await stage.write(
      topic,
      this.#others.map((row) => ({ value: JSON.stringify(row) })),
    );
    return topic;
  }

  async start(document) {
    const stopping = new AbortController();
    const worker = { refusal: undefined, stop: () => (stopping.abort(), ended) };
    const ended = runPipeline(stage.relevo, await stage.pipeline(document), {
      signal: stopping.signal,
    }).catch((error) => void (worker.refusal = error.message));
    this.#context.onTestFinished(worker.stop);
    return worker;
  }

  /** Starts again, with an empty table. */
  async reset(document): Promise<void> {
    await resetPipeline(stage.relevo, await stage.pipeline(document), { execute: true });
    if (document.sink) await sql(document, `TRUNCATE ${document.sink.table}`);
  }

  /** Whether the output has anything that only the new version would write. */
  async hasWritten(old, next): Promise<boolean> {
    if (next.source) {
      const topics = await stage.relevo.admin.listTopics();
      return (
        topics.some(({ topic }) => topic === next.topic) &&
        (await stage.read(next.topic)).length > 0
      );
    }
    const rows = await rowsOf(next);
    return next.topics[0] === old.topics[0] ? rows.length > 0 : rows.some(({ id }) => id >= KEYS);
  }

  /** The topic has each change once. Unless the user has moved the keys, any reader gets those of a key in order. */
  async expectTopic({ topic, keyPartitions }, worker): Promise<void> {
    const { expect } = this.#context;
    const isWhole = async () =>
      worker.refusal !== undefined || (await stage.read(topic)).length >= this.#changes.length;
    await until(`all changes in ${topic}`, isWhole, { everyMs: 100, state: () => this.#logged() });
    expect(worker.refusal).toBeUndefined();
    const found = (await stage.read(topic)).map(({ partition, value }) => ({
      partition,
      row: JSON.parse(value),
    }));
    expect(found.map(({ row }) => row).toSorted((a, b) => a.version - b.version)).toEqual(
      this.#changes,
    );
    for (let id = 0; id < KEYS && keyPartitions === undefined; id++) {
      const own = found.filter(({ row }) => row.id === id);
      const { partition } = own[0];
      expect(own).toEqual(
        this.#changes.filter((row) => row.id === id).map((row) => ({ partition, row })),
      );
    }
  }

  /** The table has the last version of each row of the sink's topics. */
  async expectTable(document, worker?): Promise<void> {
    const changes = document.topics.flatMap((topic) =>
      topic === this.name ? this.#changes : this.#others,
    );
    const expected = [...new Map(changes.map((row) => [row.id, row])).values()];
    let rows;
    const isWhole = async () => {
      rows = await rowsOf(document);
      return (
        !worker || worker.refusal !== undefined || JSON.stringify(rows) === JSON.stringify(expected)
      );
    };
    await until('the last versions', isWhole, {
      everyMs: 100,
      state: () => [rows, expected, this.#logged()],
    });
    this.#context.expect(worker?.refusal).toBeUndefined();
    this.#context.expect(rows).toEqual(expected);
  }

  #change(id: number): void {
    const row = { id, version: this.#changes.length };
    this.#changes.push(row);
    appendFileSync(this.#file, `${JSON.stringify(row)}\n`);
  }

  #logged(): string[] {
    return stage.lines.filter((line) => line.includes(`"${this.name}_`)).slice(-5);
  }
}

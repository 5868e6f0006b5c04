/**
 * Random histories go from a collection through a topic into another collection, while workers are stopped and killed. In the
 * end, MongoDB must find the two equal. A pipeline may stop only after its collection was dropped or renamed.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { checkPipeline, resetPipeline } from '@relevo/connect';
import { Prng } from '@relevo/simulation/prng';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { CLI } from '../../lib/paths.ts';
import { MONGOD, mongodb, startMongodb, startShardedMongodb } from '../../lib/servers/mongodb.ts';
import { until } from '../../lib/wait.ts';
import { History } from './mongodb-history.ts';
import { connectStage } from './stage.ts';

const BEGIN_ANEW =
  /"items" was dropped, renamed.*"relevo connect reset[^"]*", and empty its topics/;
/** A transform that holds the first copy after its first batch. */
const HOLD = `let count = 0;
export const hold = (record) => ++count < 25 ? record : new Promise(() => {});`;

const stage = connectStage();
let replicaSet;
let sharded;
beforeAll(async () => {
  writeFileSync(join(stage.directory, 'hold.mjs'), HOLD);
  replicaSet = await startMongodb(stage.directory);
  sharded = await startShardedMongodb(stage.directory);
});
afterAll(() => Promise.all([replicaSet?.close(), sharded?.close()]));

test.skipIf('missing' in MONGOD).concurrent.for(historySeeds(4))(
  'the target equals the source after history %i',
  { timeout: 300_000 },
  async (seed, { onTestFinished }) => {
    const random = new Prng(seed);
    const run = new Run(seed, random);
    onTestFinished(() => run.end('SIGKILL'));
    await run.create('copy');
    await run.create('items');
    const history = new History(random.split('changes'), run.server.client, run.items);
    const isCopyKilled = random.chance(0.4);
    await history.fill(isCopyKilled ? 60_000 : 300);
    run.start(isCopyKilled ? { transform: './hold.mjs#hold' } : {});
    await history.change(10);
    await run.until('a first document', async () => (await run.copy.findOne()) !== null);
    await history.change(20);
    for (let round = 0, rounds = random.integer(1, 2); round < rounds; round++) {
      await run.end(isCopyKilled ? 'SIGKILL' : random.pick(['SIGKILL', 'SIGTERM']));
      await history.change(40);
      await history.mark(`round ${round}`);
      run.start();
      await run.until('the backlog', () => run.has(`round ${round}`));
      await history.change(30);
    }
    await history.mark('end');
    await run.untilEqual();
    if (random.chance(0.25)) {
      await random.pick([() => run.items.drop(), () => run.items.rename('earlier')])();
      await run.create('items');
      await run.followAdvice();
      await history.fill(0);
      run.start();
      await history.change(20);
      await run.untilEqual();
    }
    await run.db.dropDatabase();
  },
);

/** The collections and the worker of one history. */
class Run {
  readonly server;
  readonly db;
  readonly items;
  readonly copy;
  readonly #shape;
  readonly #source;
  readonly #sink;
  #worker: LineProcess | undefined;
  #hasEnded = false;
  #output = '';

  constructor(seed: number, random: Prng) {
    const name = `history${seed}`;
    const isSharded = seed % 4 === 0;
    this.server = isSharded ? sharded : replicaSet;
    this.db = this.server.client.db(name);
    [this.items, this.copy] = ['items', 'copy'].map((each) => this.db.collection(each));
    const [images, hasCollation, isUnique] = [0.4, 0.3, 0.5].map((each) => random.chance(each));
    const partitions = random.pick([1, 3, 3]);
    this.#shape = { isSharded, images, hasCollation, isUnique: isUnique && !isSharded, partitions };
    const common = { kind: 'mongodb', url: this.server.url, database: name };
    const source = { ...common, collections: 'items', images };
    const sink = { ...common, collection: 'copy', extendedJson: true };
    this.#source = { name, topic: name, partitions, source };
    this.#sink = { name: `${name}-out`, topics: name, sink };
  }

  async create(name: string): Promise<void> {
    const { isSharded, images, hasCollation, isUnique } = this.#shape;
    if (isSharded)
      await this.db
        .admin()
        .command({ enableSharding: this.db.databaseName, primaryShard: 'config' });
    const collection = await this.db.createCollection(name, {
      changeStreamPreAndPostImages: { enabled: images },
      ...(hasCollation && { collation: { locale: 'en', strength: 1 } }),
    });
    if (isUnique) await collection.createIndex({ email: 1 }, { unique: true });
    if (isSharded && name === 'items') await this.server.shard(collection);
  }

  start(settings = {}): void {
    const file = join(stage.directory, `${this.#source.name}.yaml`);
    const documents = [{ ...this.#source, ...settings }, this.#sink];
    writeFileSync(file, documents.map((each) => JSON.stringify(each)).join('\n---\n'));
    const onLine = (line: string) => void (this.#output += `${line}\n`);
    const args = [CLI, 'connect', 'run', file, '-b', String(stage.bootstrap)];
    [this.#output, this.#hasEnded] = ['', false];
    this.#worker = new LineProcess(process.execPath, args, { onLine, onErrors: onLine });
    void this.#worker.ended().then(() => (this.#hasEnded = true));
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    this.#worker?.signal(signal);
    await this.#worker?.ended();
  }

  async followAdvice(): Promise<void> {
    await until('the pipeline to stop', () => this.#hasEnded, { state: () => this.#output });
    expect(this.#output).toMatch(BEGIN_ANEW);
    const { findings } = await checkPipeline(stage.relevo, await stage.pipeline(this.#source));
    expect(findings).toContainEqual({ level: 'failed', text: expect.stringMatching(BEGIN_ANEW) });
    for (const document of [this.#source, this.#sink])
      await resetPipeline(stage.relevo, await stage.pipeline(document), { execute: true });
    await stage.relevo.admin.deleteTopic(this.#source.topic);
    await this.copy.deleteMany();
  }

  has = async (_id: string): Promise<boolean> => (await this.copy.findOne({ _id })) !== null;

  async until(what: string, condition: () => Promise<boolean>): Promise<void> {
    const state = () => [this.#shape, this.#output.slice(-1_500)];
    await until(what, () => this.#hasEnded || condition(), { state, everyMs: 200 });
    expect(this.#hasEnded, JSON.stringify(state())).toBe(false);
  }

  /** The sink must have written the whole topic, or a later record could still do harm. */
  async untilEqual(): Promise<void> {
    await this.until('an equal target', async () => {
      await this.#compare();
      const records = await stage.read(this.#source.topic);
      const offsets = await this.db.collection('relevo_offsets').find().toArray();
      const written = new Map(offsets.map(({ _id, offset }) => [_id.partition, offset]));
      await this.#compare();
      return (
        !offsets.some(({ _id }) => _id.deferred) &&
        records.every(({ partition, offset }) => offset < written.get(partition))
      );
    });
  }

  async #compare(): Promise<void> {
    const unpaired = [
      { $unionWith: 'copy' },
      { $group: { _id: '$$ROOT', count: { $sum: 1 } } },
      { $match: { count: { $ne: 2 } } },
      { $unset: '_id.padding' },
      { $limit: 4 },
    ];
    const collation = { locale: 'simple' };
    const found = await this.items.aggregate(unpaired, { collation }).toArray();
    if (found.length > 0) throw new Error(`only one side has ${JSON.stringify(found)}`);
    // MongoDB's comparison overlooks the types of numbers.
    const [source, target] = await Promise.all(
      [this.items, this.copy].map((each) => each.find({}, { raw: true }).toArray()),
    );
    const changed = source.find((bytes) => !target.some((each) => each.equals(bytes)));
    if (changed !== undefined)
      throw new Error(
        `the target has other bytes for ${inspect(mongodb.BSON.deserialize(changed, { promoteValues: false }), { maxStringLength: 50 })}`,
      );
  }
}

/**
 * Team A moves from its old cluster into the one where team B lives, and later both go to a standby.
 * All the while, A's user and an admin do random things. No answer to A may hold B's marker, and
 * nothing of B may change. A seed decides the steps at both sites, but not their timing.
 * The moves cost most, so `RELEVO_SEEDS_PER_MOVE` seeds share them, and the first of these decides them.
 */
import { createHash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { PERSISTENT } from '../../lib/mqtt-inbox.ts';
import { until } from '../../lib/wait.ts';
import { BY_RECORD_NAME, DEAD_LETTERS, avro, startSites, teamTasks, type Site } from './site.ts';
import { teamA, type Teams } from './team-a.ts';

const SEEDS = historySeeds(50);
const SEEDS_PER_MOVE = Number(process.env['RELEVO_SEEDS_PER_MOVE'] ?? 10);
const SEEDS_PER_CLUSTER = 10 * SEEDS_PER_MOVE;
const STEPS = 10;
/** How often each step has succeeded. */
const successes = new Map<string, number>();

const textOf = (answer: unknown): string =>
  answer instanceof Uint8Array
    ? Buffer.from(answer).toString('latin1')
    : typeof answer === 'object' && answer !== null
      ? Object.values(answer).map(textOf).join(' ')
      : String(answer);

class History implements Teams {
  readonly a: string;
  readonly b: string;
  readonly markOfA = 'OFTEAMA';
  readonly markOfB: string;
  readonly schemaIds: number[] = [];
  readonly #steps: string[] = [];
  readonly #seeds: readonly number[];
  #seed: number;
  #draws = 0;

  constructor(seeds: readonly number[]) {
    const [seed] = seeds;
    [this.#seeds, this.#seed] = [seeds, seed];
    [this.a, this.b] = [`a.s${seed}`, `b.s${seed}`];
    this.markOfB = `OF${seed}TEAMB`;
  }

  readonly pick = <Item>(items: readonly Item[]): Item =>
    items[
      createHash('sha256')
        .update(`${this.#seed} ${this.#draws++}`)
        .digest()
        .readUInt32BE() % items.length
    ];

  async run(old: Site, east: Site, west: Site) {
    await this.#addUsers(east, west);
    await this.#settleB(east);
    const before = await this.#stateOfB(east);
    await this.#moveA(old, east);
    await this.#play(east, before);
    await east.admin.restoreTopic(`${this.b}.feed`);
    const moved = await this.#stateOfB(east);
    await this.#moveBoth(east, west);
    await this.#play(west, moved);
    if (this.pick([true, false])) {
      // What the teams have written at the standby becomes saved records.
      await west.admin.mirrors.rejoin(this.b, {}, { execute: true, endDrill: true });
      const { actions, close } = await teamA(west, this);
      await this.#ask('kafka: read saved records', actions['kafka: read all']);
      await close();
    }
    await west.admin.mirrors.delete(this.b, { deleteTopics: true });
  }

  async #addUsers(east: Site, west: Site) {
    const { a, b } = this;
    await east.addUser(a, { ...teamTasks(`${a}.`), consume: [`${a}.*`, `${b}.feed`] });
    await east.addUser(b, { ...teamTasks(`${b}.`), mqttPublish: 'b/{user}' });
    await east.admin.security.deny({ user: a, readSchema: `${a}.orders-value` });
    await Promise.all([west.addUser(a), west.addUser(b)]);
    const readsMost = this.pick([true, false, false]);
    for (const { admin } of [east, west]) {
      await admin.security.allow({
        user: a,
        mqttPublish: 'a/{user}',
        mqttSubscribe: 'a/{user}',
        ...(readsMost && { consume: '*' }),
      });
      if (readsMost)
        await admin.security.deny({
          user: a,
          rights: [{ action: 'all', type: 'topic', name: 'b.', prefixed: true }],
        });
    }
  }

  async #settleB(site: Site) {
    const { a, b, markOfB: mark } = this;
    await site.create(
      ...['jobs', 'dead', 'orders', 'feed', mark].map((name) => `${b}.${name}`),
      `${a}.orders`,
      `${a}.feed`,
    );
    await site.admin.createTopic({ topic: `${a}.typed`, partitions: 1, config: BY_RECORD_NAME });
    for (const team of [a, b]) await site.admin.deleteTopic(`${team}.feed`);
    await site.write(`${b}.orders`, mark);
    await site
      .http(b)
      .ok(`PUT /v1/queues/${b}.q`, { topics: [`${b}.jobs`], set: { [DEAD_LETTERS]: `${b}.dead` } });
    for (const queue of [mark, 'q'])
      await site.work(b, `${b}.${queue}`, `${b}.jobs`, mark, 'accept');
    const references = [{ name: `${b}.Pay`, subject: `${b}.Pay`, version: 1 }];
    this.schemaIds.push(
      await site.register(`${b}.Pay`, avro(`${b}.Pay`, mark)),
      await site.register(`${b}.${mark}-value`, avro(`${b}.${mark}`, 'id')),
      await site.register(`:.${b}:${a}.dead-value`, avro(`${b}.Copy`, mark)),
      // Only a rule for this subject keeps A from it.
      await site.register(`${a}.orders-value`, avro(`${b}.Order`, mark)),
      await site.register(`${a}.Bill`, avro(`${a}.Bill`, 'pay', `${b}.Pay`), { references }),
    );
    const device = await site.device(b, { clientId: b, ...PERSISTENT });
    await device.publish(`b/${b}`, mark, true);
    await device.client.endAsync();
  }

  async #moveA(old: Site, east: Site) {
    const { a, b, pick } = this;
    await old.create(`${a}.jobs`, `${a}.dead`);
    for (const group of [`${a}.q`, pick([`${a}.other`, `${b}.q`])]) {
      await old.admin.queues.alter({
        group,
        mustExist: false,
        set: { [DEAD_LETTERS]: pick([`${a}.dead`, `${b}.orders`]) },
      });
      await old.work(a, group, `${a}.jobs`, this.markOfA, 'accept');
    }
    await east.admin.mirrors.create(
      a,
      old.asSource({ topics: [`${a}[.].*`], groups: this.#patterns }),
    );
    await this.#takeOver(east, a);
    await east.admin.mirrors.delete(a);
  }

  async #moveBoth(east: Site, west: Site) {
    const { a, b } = this;
    const [username, names] = [`mirror.${b}`, [`${a}.*`, `${b}.*`]];
    await east.addUser(username, {
      monitor: true,
      mirror: true,
      consume: names,
      readSchema: [...names, `:.${b}:*`],
    });
    const options = { topics: this.#patterns, groups: this.#patterns, acls: true };
    await west.admin.mirrors.create(b, east.asSource(options, { username, registry: true }));
    await until(
      'the copied rules',
      async () => (await west.http(b).send(`GET /v1/topics/${b}.jobs`)).status === 200,
      { everyMs: 250 },
    );
    await this.#takeOver(west, b);
  }

  get #patterns() {
    return [this.a, this.b].map((team) => `${team}[.].*`);
  }

  async #takeOver(site: Site, mirror: string) {
    const way = this.pick(['promote', 'failover']);
    this.#steps.push(way);
    if (way === 'promote') return site.promote(mirror);
    await site.untilMoment(mirror);
    await site.admin.mirrors.pause(mirror);
    return site.admin.mirrors.failover(mirror);
  }

  async #play(site: Site, before: object) {
    const { a, b, pick } = this;
    const { actions, close } = await teamA(site, this);
    const ofAdmin = {
      'redrive over gRPC': () =>
        site.admin.queues.redrive(`${a}.q`, { deadLetterTopic: `${a}.dead` }),
      'redrive over HTTP': () =>
        site
          .http()
          .ok(`POST /v1/topics/${a}.dead/dead-letters/redrive`, { group: `${a}.q`, execute: true }),
      'delete and restore': async () => {
        const topic = `${b}.${pick(['orders', this.markOfB])}`;
        await site.admin.deleteTopic(topic);
        await this.#ask('http: list', actions['http: list']);
        await site.admin.restoreTopic(topic);
      },
    };
    try {
      for (const seed of this.#seeds) {
        this.#steps.push(`\nseed ${(this.#seed = seed)}`);
        for (let step = 0; step < STEPS; step++) await this.#ask(...pick(Object.entries(actions)));
        const [name, act] = pick(Object.entries(ofAdmin));
        this.#steps.push(name);
        await act();
      }
      [this.#seed] = this.#seeds;
      expect(await this.#stateOfB(site), `B has changed after ${this.#steps.join(', ')}`).toEqual(
        before,
      );
      await site.work(b, `${b}.q`, `${b}.jobs`, this.markOfB, 'reject');
      await until(
        "B's dead letter",
        async () => (await site.unfinished(`${b}.q`, `${b}.jobs`)) === 0,
      );
      const answer = await this.#ask('kafka: read all', actions['kafka: read all']);
      expect(answer, 'A reads its own records').toContain(this.markOfA);
      expect(textOf([await this.#stateOfB(site), await site.values('b.mqtt')])).not.toContain(
        this.markOfA,
      );
    } finally {
      await close();
    }
  }

  async #ask(name: string, act: () => Promise<unknown>) {
    this.#steps.push(name);
    const [outcome] = await Promise.allSettled([act()]);
    const isDone = outcome.status === 'fulfilled';
    successes.set(name, (successes.get(name) ?? 0) + Number(isDone));
    const text = isDone ? textOf(outcome.value) : String(outcome.reason);
    const [leak] = new RegExp(`${this.markOfB}.{0,60}`).exec(text) ?? [];
    expect(leak, `"${name}" shows B's marker, after ${this.#steps.join(', ')}`).toBeUndefined();
    return text;
  }

  async #stateOfB(site: Site) {
    const { b } = this;
    const job = await site.admin.queues.job(`${b}.q`, {
      topic: `${b}.jobs`,
      partition: 0,
      offset: 0,
    });
    return {
      records: await Promise.all(
        ['jobs', 'dead', 'orders'].map((name) => site.values(`${b}.${name}`)),
      ),
      settings: (await site.admin.queues.describe(`${b}.q`)).settings,
      result: String(job.result),
      schemas: await site.http().ok(`GET /schemas?subjectPrefix=${b}.`),
      deleted: (await site.admin.listDeletedTopics()).flatMap(({ topic }) =>
        topic.startsWith(`${b}.`) ? topic : [],
      ),
    };
  }
}

const chunksOf = (seeds: number[], size: number) =>
  seeds.flatMap((_, at) => (at % size === 0 ? [seeds.slice(at, at + size)] : []));

describe.for(chunksOf(SEEDS, SEEDS_PER_CLUSTER))('the clusters of seed %i', (seeds) => {
  let sites: [Site, Site, Site];
  beforeAll(async () => {
    sites = await startSites();
    for (const site of sites) await site.create('a.mqtt', 'b.mqtt');
  });
  afterAll(() => Promise.all(sites.map((site) => site.stop())));

  test.concurrent.for(chunksOf(seeds, SEEDS_PER_MOVE))(
    'the teams stay apart from seed %i on',
    (some) => new History(some).run(...sites),
  );
});

test.runIf(SEEDS.length >= 50)('each kind of step has also succeeded', () => {
  expect([...successes].filter(([, count]) => count === 0)).toEqual([]);
});

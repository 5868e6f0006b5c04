/** Seeded histories with faults on both sides. The model is what the source has acknowledged (X1, X3). */
import { expect, test } from 'vitest';
import { Prng } from '@relevo/simulation/prng';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { numbers } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';
import { mirrored, recordsOf } from '../stages/mirrors-stage.ts';
import type { MirrorStage } from '../stages/mirrors-stage.ts';

const TOPICS = {
  plain: {},
  compacted: { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 300 },
  purged: {},
};
const NAMES = Object.keys(TOPICS);

class History {
  readonly acknowledged: { topic; partition; offset; key; value; outcome: { is: string } }[] = [];
  readonly #stage: MirrorStage;
  readonly #random: Prng;
  readonly #partitions = { plain: 2, compacted: 1, purged: 1 };
  #count = 0;

  constructor(stage: MirrorStage, random: Prng) {
    this.#stage = stage;
    this.#random = random;
  }

  async createTopics() {
    for (const topic of NAMES)
      await this.#stage.source.admin.createTopic({
        topic,
        config: TOPICS[topic],
        partitions: this.#partitions[topic],
      });
  }

  /** Returns a function that ends the loop. */
  repeat(step: () => Promise<unknown>, pauseMs: number) {
    const state = { isOver: false };
    const loop = (async () => {
      while (!state.isOver) {
        await step();
        await this.#stage.world.sleep(this.#random.integer(1, pauseMs));
      }
    })();
    return () => ((state.isOver = true), loop);
  }

  send(sender, outcome = { is: 'committed' }) {
    const random = this.#random;
    const one = async () => {
      const topic = random.pick(NAMES);
      const partition = random.integer(0, this.#partitions[topic] - 1);
      const record = {
        topic,
        partition,
        key: `${random.integer(0, 9)}`,
        value: random.chance(0.15) ? null : `${this.#count++}`,
      };
      const { offset } = await sender.send({ ...record, headers: { at: `${this.#count}` } });
      this.acknowledged.push({ ...record, offset, outcome });
    };
    return Promise.all(numbers(0, random.integer(1, 6)).map(one));
  }

  async transact(producer) {
    const outcome = { is: 'aborted' };
    const abort = new Error('aborted');
    try {
      await producer.transaction(async (tx) => {
        await this.send(tx, outcome);
        await this.#stage.world.sleep(this.#random.integer(0, 1200));
        if (this.#random.chance(0.3)) throw abort;
      });
      outcome.is = 'committed';
    } catch (error) {
      if (error !== abort) throw error;
    }
  }

  async fault({ cluster, world }: Stage) {
    const random = this.#random;
    const id = random.pick(cluster.ids);
    const wait = () => world.sleep(random.integer(50, 3000));
    const kind = random.pick(['kill', 'kill', 'stop', 'cut', 'freeze']);
    if (kind === 'cut') {
      const join = cluster.isolate(id, { out: true, into: true }, []);
      await wait().then(join);
    } else if (kind === 'freeze') {
      cluster.process(id).pause();
      await wait();
      cluster.process(id).resume();
    } else {
      await (kind === 'stop' ? cluster.stop(id) : cluster.process(id).kill({ unsynced: 'lose' }));
      await wait();
      cluster.boot(id);
    }
    await cluster.untilReady();
  }

  async administer() {
    const { source, mirrors, world } = this.#stage;
    const kind = this.#random.pick(['pause', 'separate', 'purge', 'purge', 'grow']);
    const wait = () => world.sleep(this.#random.integer(100, 6000));
    if (kind === 'separate') await wait().then(this.#stage.separate());
    else if (kind === 'pause') {
      await this.insist(() => mirrors.pause('old')).then(wait);
      await this.insist(() => mirrors.resume('old'));
    } else if (kind === 'purge') {
      const before = this.acknowledged.findLast(({ topic }) => topic === 'purged')?.offset ?? 0;
      await this.insist(() => source.admin.deleteRecords({ topic: 'purged', before }));
    } else {
      let total = this.#partitions.plain;
      await this.insist(() => source.admin.createPartitions('plain', ++total));
      this.#partitions.plain = total;
    }
  }

  /** An operator repeats a command that has failed. */
  async insist<Result>(call: () => Promise<Result>): Promise<Result> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await call();
      } catch (error) {
        if (attempt === 20) throw error;
        await this.#stage.world.sleep(500);
      }
    }
  }
}

const shown = ({ partition, offset, key, value }) => `${partition}@${offset} ${key}=${value}`;
const lastValues = (records) =>
  Object.fromEntries(
    [...new Map(records.map(({ key, value }) => [key, value]))].filter(
      ([, value]) => value !== null,
    ),
  );

test.each(historySeeds(2))('history %i', { timeout: 120_000 }, (seed) =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      const random = new Prng(seed);
      const history = new History(stage, random);
      const isFailover = seed % 2 === 0;
      await history.createTopics();
      const writers = [
        history.repeat(() => history.send(source.producer), 500),
        ...['a', 'b']
          .map((transactionalId) => source.relevo.producer({ transactionalId }))
          .map((producer) => history.repeat(() => history.transact(producer), 300)),
      ];
      await world.sleep(random.pick([0, 12_000]));
      await stage.create({ followLogStart: ['purged'], bytesPerSecond: random.pick([0, 0, 4000]) });
      const faults = [source, target].map((side) =>
        history.repeat(() => history.fault(side), 3000),
      );
      const endAdministration = history.repeat(() => history.administer(), 2000);
      await world.sleep(15_000);
      await endAdministration();
      if (isFailover) {
        await world.sleep(random.integer(0, 3000));
        if (random.chance(0.5)) stage.separate();
        await history.insist(() => mirrors.failover('old', { force: true }));
      }
      await Promise.all(writers.map((end) => end()));
      if (!isFailover)
        await history.insist(() => mirrors.promote('old', { execute: true, quietMs: 100 }));
      await Promise.all(faults.map((end) => end()));

      for (const { name: topic, partitions } of (await mirrors.status('old')).topics) {
        const image = target.cluster.parts(target.led(topic).id).image();
        const checkpoints = image.mirrorCheckpoints.get(image.topicsByName.get(topic).id);
        expect([...checkpoints.values()].map(({ stopReason }) => stopReason).join('')).toBe('');
        const [{ offset: start }] = await target.admin.listOffsets({ topic, at: 'earliest' });
        const [{ offset: sourceStart }] = await source.admin.listOffsets({ topic, at: 'earliest' });
        if (!isFailover) expect(start).toBe(sourceStart);
        expect(start).toBeLessThanOrEqual(sourceStart);
        const written = history.acknowledged.filter((one) => one.topic === topic);
        const all = written
          .filter(
            ({ partition, offset }) =>
              offset >= start && (!isFailover || offset < partitions[partition]?.endOffset),
          )
          .sort((a, b) => a.partition - b.partition || a.offset - b.offset);
        const isTorn = ({ partition, outcome }) =>
          partitions[partition].aborted.some(({ firstOffset }) =>
            written.some(
              (one) =>
                one.outcome === outcome &&
                one.partition === partition &&
                one.offset === firstOffset,
            ),
          );
        const committed = all.filter(
          (one) => one.outcome.is === 'committed' && !(isFailover && isTorn(one)),
        );
        const [seen, seenCommitted] = [
          await recordsOf(target, topic, 'read_uncommitted'),
          await recordsOf(target, topic, 'read_committed'),
        ];
        if (topic === 'compacted') {
          expect(all.map(shown)).toEqual(expect.arrayContaining(seen.map(shown)));
          expect(committed.map(shown)).toEqual(expect.arrayContaining(seenCommitted.map(shown)));
          if (!isFailover) expect(lastValues(seenCommitted)).toEqual(lastValues(committed));
        } else {
          expect(seen.map(shown)).toEqual(all.map(shown));
          expect(seenCommitted.map(shown)).toEqual(committed.map(shown));
          if (!isFailover) await stage.expectEqual(topic);
        }
        for (const { partition, endOffset, aborted } of partitions) {
          const { offset } = await target.producer.send({
            topic,
            partition,
            key: 'new',
            value: 'new',
          });
          expect(offset).toBe(endOffset + aborted.length);
        }
        const added = (await recordsOf(target, topic, 'read_committed')).filter(
          ({ key }) => key === 'new',
        );
        expect(added).toHaveLength(partitions.length);
      }
      if (!isFailover)
        expect((await mirrors.verify('old')).filter(({ difference }) => difference)).toEqual([]);
    },
    { seed, sourceBrokers: 3, targetBrokers: 3 },
  ),
);

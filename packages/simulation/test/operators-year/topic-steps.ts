/** What applications and the operator do with topics. */
import { expect } from 'vitest';
import { dropBelow, padded, valuesIn } from './model.ts';
import { UNDO_MS } from './year.ts';
import type { Year } from './year.ts';

const logsOf = ({ topics, prng }: Year) => prng.shuffled(topics.filter(({ isTable }) => !isTable));

const tiering = ({ prng }: Year) => ({
  'remote.storage.enable': true,
  'local.retention.ms': prng.pick([1, 1, 3_600_000]),
});

export async function create(year: Year) {
  const { stage, prng, topics } = year;
  if (topics.length >= 4) return;
  const kind = prng.pick(['plain', 'table', 'tiered', 'tiered']);
  const name = `${kind}${year.serial()}`;
  const table = {
    'cleanup.policy': 'compact',
    ...(prng.chance(0.5) && { 'max.compaction.lag.ms': 500, 'delete.retention.ms': 1000 }),
  };
  await stage.create(name, { plain: {}, table, tiered: tiering(year) }[kind]);
  topics.push({
    name,
    isTable: kind === 'table',
    isTiered: kind === 'tiered',
    records: [],
    written: [],
  });
}

/** The same producer writes until the cluster is lost, through every restore of a topic. */
export async function write(year: Year) {
  const { stage, prng } = year;
  for (const topic of year.topics) {
    for (let left = prng.integer(0, 8); left > 0; left--) {
      const key = `k${prng.integer(0, 9)}`;
      const value = topic.isTable && prng.chance(0.2) ? null : `<${year.serial()}>`;
      const { offset } = await stage.producer.send({
        topic: topic.name,
        key,
        value: value && padded(value),
      });
      year.hasProduced = true;
      topic.records.push({ offset, key, value });
      if (value !== null) topic.written.push(value);
    }
  }
}

/** Sends one record to each topic, and calls `midway` after the first. */
export async function transact(year: Year, midway: () => unknown, beforeCommit: () => unknown) {
  const sent = [];
  const teller = year.stage.relevo.producer({
    transactionalId: 'teller',
    transactionTimeoutMs: 900_000,
    compression: 'none',
  });
  await teller.transaction(async (tx) => {
    for (const topic of [year.topics[0], ...year.topics]) {
      const record = { key: 'account', value: `<${year.serial()}>` };
      const { offset } = await tx.send({
        topic: topic.name,
        key: record.key,
        value: padded(record.value),
      });
      if (sent.push([topic, { ...record, offset }]) === 1) await midway();
    }
    await beforeCommit();
  });
  for (const [topic, record] of sent) {
    topic.records.push(record);
    topic.written.push(record.value);
  }
  await teller.close();
}

export async function transfer(year: Year) {
  const abort = year.prng.chance(0.3) ? new Error('aborted') : undefined;
  const outcome = transact(
    year,
    () => undefined,
    () => abort && Promise.reject(abort),
  );
  expect(await outcome.catch((error) => error)).toBe(abort);
  // The markers follow the answer.
  await year.world.sleep(300);
}

export async function switchTiering(year: Year) {
  const { stage, prng, world } = year;
  const [topic] = logsOf(year);
  if (topic === undefined) return;
  const alter = (set) => stage.admin.alterTopicConfig({ topic: topic.name, set });
  topic.isTiered = !topic.isTiered || prng.chance(0.7);
  await alter(topic.isTiered ? tiering(year) : { 'local.retention.ms': 3_600_000 });
  await world.sleep(1200);
  if (topic.isTiered) return;
  dropBelow(topic, Number(await stage.offset(topic.name, 'earliestLocal')));
  await alter({ 'remote.storage.enable': false, 'remote.log.delete.on.disable': true });
  await world.sleep(200);
}

export async function deleteRecords(year: Year) {
  const topic = logsOf(year).find(({ records }) => records.length > 0);
  if (topic === undefined) return;
  const before = year.prng.pick(topic.records).offset + 1;
  await year.stage.admin.deleteRecords({ topic: topic.name, before });
  dropBelow(topic, before);
}

export async function deleteTopic(year: Year) {
  if (year.topics.length < 2) return;
  const [topic] = year.topics.splice(year.prng.integer(0, year.topics.length - 1), 1);
  year.deleted.push({ topic, atMs: year.world.nowMs });
  await year.stage.admin.deleteTopic(topic.name);
}

export async function undo(year: Year) {
  const { topic, atMs = -Infinity } = year.deleted.at(-1) ?? {};
  if (year.world.nowMs - atMs > UNDO_MS - 1000) return;
  await year.stage.admin.restoreTopic(topic.name);
  year.deleted.pop();
  year.revive(topic);
  year.world.count('topics brought back');
}

/** Unless the answer warns, the values that no other topic ever had are gone from the folder at once. */
export async function erase(year: Year) {
  const { stage, topics, world } = year;
  if (topics.length < 2) return;
  const [{ name, written }] = topics.splice(year.prng.integer(0, topics.length - 1), 1);
  await stage.admin.deleteTopic(name, { purge: true });
  for (const point of year.points) point.topics = point.topics.filter((one) => one.name !== name);
  const { warnings } = await stage.backups.eraseTopic(name);
  if (warnings.length > 0) return;
  const { generation } = await stage.backups.status();
  const left = stage.store
    .keys(`${generation}/`)
    .filter((key) =>
      valuesIn(stage.store.objects.get(key)).some(
        (value) => written.includes(value) && !year.copied.has(value),
      ),
    );
  expect(left.join(), `the objects of ${name}`).toBe('');
  world.count('topics erased');
}

export async function expire(year: Year) {
  const { stage, world } = year;
  const [topic] = logsOf(year);
  if (topic === undefined) return;
  const alter = (set) => stage.admin.alterTopicConfig({ topic: topic.name, set });
  await alter({ 'retention.ms': 1, 'local.retention.ms': 1 });
  await world.sleep(3000);
  await alter({ 'retention.ms': -1 });
  await world.sleep(200);
  topic.records = [];
}

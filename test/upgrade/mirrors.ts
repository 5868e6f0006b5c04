/** A source and its mirror, stopped midway. Every later version must go on with the copy, and promote it. */
import { Relevo } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { until } from '../lib/wait.ts';
import { filesBelow, unpackRecorded } from './recorded-cluster.ts';
import type { RecordedMirror } from './recorded-cluster.ts';

const SETTINGS = {
  ...LONG_TIMEOUTS,
  'default.replication.factor': 1,
  'min.insync.replicas': 1,
  'log.retention.ms': -1,
  'offsets.retention.minutes': 2 ** 31 - 1,
  'offsets.topic.num.partitions': 1,
};
/** The reopened mirror dials it until it is altered, so it must never be the address of another test. */
export const RECORDED_ADDRESS = '127.0.0.57:19092';

/** What `readMirror` must return. */
export const MIRROR = {
  states: ['copied paused', 'overtaken stopped', 'promoted promoted'],
  records: ['2 c', '3 d', '4 later', '5 own'],
  committed: [3, 2],
};

export async function recordMirror(): Promise<RecordedMirror> {
  await using source = await start({}, { 'listener.kafka': RECORDED_ADDRESS });
  await using target = await start({});
  const { mirrors } = target.admin;
  const untilTopics = (passes) =>
    until('the mirror', async () => (await mirrors.status('old')).topics.every(passes));
  for (const topic of ['copied', 'overtaken', 'promoted']) {
    await source.admin.createTopic({ topic, partitions: 1 });
    for (const value of 'abcd') await source.producer.send({ topic, value });
    await source.admin.deleteRecords({ topic, before: 2 });
  }
  await source.commit(3);
  const options = { topics: ['*'], refreshMs: 100 };
  await mirrors.create('old', { source: { bootstrap: [RECORDED_ADDRESS] }, options });
  await mirrors.promote('old', { topics: ['promoted'], execute: true });
  await untilTopics(({ lag }) => lag === 0);
  await mirrors.pause('old');
  await source.producer.send({ topic: 'overtaken', value: 'lost' });
  await source.admin.deleteRecords({ topic: 'overtaken', before: 5 });
  await mirrors.resume('old');
  await untilTopics(({ name, state }) => name !== 'overtaken' || state === 'stopped');
  await mirrors.pause('old');
  await source.producer.send({ topic: 'copied', value: 'later' });
  return { source: await source.stop(), target: await target.stop() };
}

export async function readMirror(recorded: RecordedMirror) {
  await using source = await start(recorded.source);
  await using target = await start(recorded.target);
  const { mirrors } = target.admin;
  const states = (await mirrors.status('old')).topics.map(({ name, state }) => `${name} ${state}`);
  const offset = async () => (await target.admin.describeGroup('readers')).partitions[0]?.offset;
  const before = await offset();
  // Only an offset that is still known as a copy follows the source backwards.
  await source.commit(2);
  await mirrors.alter('old', { source: { bootstrap: [source.kafkaAddress] } });
  await mirrors.resume('old');
  await mirrors.promote('old', { topics: ['copied'], execute: true, quietMs: 1 });
  const end = await target.producer.send({ topic: 'copied', value: 'own' });
  const records: string[] = [];
  for await (const record of target.relevo.consumer({ topics: ['copied'], from: 'earliest' })) {
    records.push(`${record.offset} ${String(record.value)}`);
    if (record.offset === end.offset) break;
  }
  return { states, records, committed: [before, await offset()] };
}

export async function start(files: RecordedMirror['source'], settings = {}) {
  const cluster = await TestCluster.create({ brokers: 1, settings: { ...SETTINGS, ...settings } });
  const broker = cluster.broker(1);
  try {
    unpackRecorded({ files }, broker.directory);
    broker.start();
    await cluster.ready();
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    const { admin } = relevo;
    return {
      relevo,
      admin,
      producer: relevo.producer(),
      kafkaAddress: broker.kafkaAddress,
      commit: (offset: number) =>
        admin.resetGroupOffsets({
          group: 'readers',
          to: { offsets: [{ topic: 'copied', partition: 0, offset }] },
          execute: true,
        }),
      stop: () => broker.stop().then(() => filesBelow(broker.directory)),
      async [Symbol.asyncDispose]() {
        await relevo.close();
        await cluster.destroy();
      },
    };
  } catch (error) {
    await cluster.destroy();
    throw error;
  }
}

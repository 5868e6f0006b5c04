/** States that last only milliseconds at a source, so that simulations seldom find a moment in them. */
import { uuidFromBytes } from '@relevo/base/ids';
import { offsetCommitRecord } from '@relevo/kafka-protocol/gen/record-kinds';
import { expect, test } from 'vitest';
import {
  MQTT_SESSIONS_TOPIC,
  MQTT_RETAINED_MESSAGES_TOPIC,
  unpackMirroredStateEntry,
} from '../src/carried/entries.ts';
import { MirroredStateBuilder } from '../src/carried/mirrored-state-builder.ts';
import { MqttExactlyOnceWriteOutbox } from '../src/mqtt/outbox.ts';
import { MqttStateTable } from '../src/mqtt/table.ts';
import { WillIndex } from '../src/mqtt/will-index.ts';
import { encodeCoordinatorRecord } from '../src/record-of.ts';
import { TransactionTable } from '../src/transactions/transaction-table.ts';

const id = uuidFromBytes(new Uint8Array(16).fill(1));
const AT = { offset: 0, timestampMs: 0, producerId: -1, producerEpoch: 0 };

const changesOf = (fold: MirroredStateBuilder, topics = [{ id, storageName: 'orders' }]) =>
  [...new Map(fold.changes(topics, new Map())).values()].map(
    (value) => value && unpackMirroredStateEntry(value),
  );

test('an offset in a transaction counts once its commit is decided, and only in a selected topic', () => {
  const fold = new MirroredStateBuilder(() => true);
  const value = {
    offset: 9,
    leaderEpoch: 3,
    metadata: 'm',
    commitTimestamp: 0,
    expireTimestamp: -1,
    lifetime: 0,
    user: '',
    topicId: id,
  };
  const commit = encodeCoordinatorRecord(
    offsetCommitRecord,
    { group: 'g', topic: 'orders', partition: 0 },
    value,
  );
  fold.readerOf('__consumer_offsets', 0).replay(commit, { ...AT, producerId: 7 });
  const decide = (state) => {
    const ids = { producerId: 7, producerEpoch: 0, previousProducerId: -1, nextProducerId: -1 };
    const known = {
      ...ids,
      state,
      timeoutMs: 1,
      topics: [],
      startedMs: 0,
      updatedMs: 0,
      version: 2,
      former: undefined,
    };
    fold
      .readerOf('__transaction_state', 0)
      .replay(new TransactionTable().recordsFor('t', known)[0], AT);
    fold.finishCommits();
    return [changesOf(fold), fold.committing, fold.hasPendingOffsets];
  };
  expect(decide('Ongoing')).toEqual([[], [], true]);
  expect(decide('PrepareCommit')).toMatchObject([[{ offset: 9, metadata: 'm' }], [7], false]);
  expect([changesOf(fold), changesOf(fold, []), changesOf(fold)]).toMatchObject([
    [],
    [null],
    [{ offset: 9 }],
  ]);
});

test('a carried outbox repeats its batch as the same producer, unless the log refuses that', () => {
  const fold = new MirroredStateBuilder(() => true);
  const lane = { topic: 'orders', partition: 0 };
  const entry = (clientId: string) => ({
    ...lane,
    clientId,
    recordBytes: 1,
    bytes: Uint8Array.of(1),
  });
  fold
    .readerOf(MQTT_RETAINED_MESSAGES_TOPIC, 0)
    .replay(new MqttStateTable('topic').write(id, { ends: {} })[0], AT);
  for (const record of [
    ...new MqttStateTable('outbox').write('10', entry('second')),
    ...new MqttStateTable('outbox').write('9', entry('first')),
    ...new MqttStateTable('batch').write('orders-0', { id: 7, epoch: 2, count: 1 }),
  ])
    fold.readerOf(MQTT_SESSIONS_TOPIC, 0).replay(record, AT);

  const outbox = new MqttExactlyOnceWriteOutbox(new WillIndex());
  const replay = (records) =>
    records.forEach(({ key, value }) => outbox.replay(String(Buffer.from(key)), value));
  replay(outbox.add(entry('stale')));
  const adoption = { entries: changesOf(fold), topics: new Map([['copy', { name: 'orders' }]]) };
  for (let attempt = 0; attempt < 2; attempt++)
    replay([...outbox.importEntries(adoption as never)].flat());
  const next = (more) => {
    const request = { lane, producer: { id: 8, epoch: 0 }, bytesMax: 100, ...more };
    const { producer, entries } = outbox.nextBatch(request, 1 as never).replies[0].outcome.response;
    return [producer.id, ...entries.map(({ clientId }) => clientId)];
  };
  const written = { id: 7, epoch: 2 };
  expect(next({})).toEqual([7, 'first']);
  expect(next({ written })).toEqual([8, 'second']);
  expect(next({ written, isRefused: true })).toEqual([8, 'first', 'second']);
});

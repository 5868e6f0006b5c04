/** Each change must be in the topic once and in order, and the topic's final state must be that of the collection. */
import { readTopic } from '@relevo/connect/verify';
import { mongodb, startMongodb } from '../../../lib/servers/mongodb.ts';
import { changesOf } from './keyed-changes.ts';
import type { StartSubject } from './subject.ts';

const parse = (text) => mongodb.BSON.EJSON.parse(text, { useBigInt64: true });
const append = (histories, key, entry) =>
  histories.set(key, `${histories.get(key) ?? ''} ${entry}`);

export const start: StartSubject = async ({ relevo, directory, topic, records }) => {
  const { url, client, crash, close } = await startMongodb(directory);
  const orders = client.db('shop').collection<{ _id: string; amount: bigint }>('orders');
  const first = new Set(changesOf(0, records).map(({ key }) => key));
  const untouched = [...first].map((key) => `${key} untouched`);
  await orders.insertMany([...first, ...untouched].map((_id) => ({ _id, amount: 0n })));
  const read = () => readTopic(relevo, topic, AbortSignal.timeout(120_000));
  // Changes before the pipeline's start may be only in the copy.
  const [made, wanted] = [new Map(), new Map()];
  let hasStarted = false;
  return {
    connector: { source: { kind: 'mongodb', url, database: 'shop', collections: 'orders' } },
    hasFirstCopy: true,
    async feed(from, to) {
      hasStarted ||= (await relevo.admin.listOffsets({ topic })).some(({ offset }) => offset > 0);
      const changes = changesOf(from, to);
      for (const { key, amount } of changes)
        for (const histories of hasStarted ? [made, wanted] : [made])
          append(histories, key, amount);
      // No key is twice among 200 changes, so their order is free.
      while (changes.length > 0) {
        const operations = changes
          .splice(0, 200)
          .map(({ key: _id, amount }) =>
            amount === null
              ? { deleteOne: { filter: { _id } } }
              : { updateOne: { filter: { _id }, update: { $set: { amount } }, upsert: true } },
          );
        await orders.bulkWrite(operations, { ordered: false });
      }
    },
    crash,
    async problems() {
      const [histories, state] = [new Map(), new Map()];
      for await (const batch of read())
        for (const { key, value } of batch) {
          if (value === null) continue;
          const id = parse(JSON.parse(String(key)).id);
          const { op, after, updateDescription } = JSON.parse(String(value));
          if (after === null) state.delete(id);
          else state.set(id, parse(after).amount);
          if (op !== 'r')
            append(
              histories,
              id,
              op === 'd' ? null : parse(updateDescription?.updatedFields ?? after).amount,
            );
        }
      const problems = [...made]
        .filter(([key, history]) => {
          const found = histories.get(key) ?? '';
          return !history.endsWith(found) || !found.endsWith(wanted.get(key) ?? '');
        })
        .map(([key, history]) => `${key} has the changes ${histories.get(key)}, not ${history}`);
      for await (const { _id, amount } of orders.find({}, { useBigInt64: true })) {
        if (state.get(_id) !== amount) problems.push(`${_id} has ${state.get(_id)}, not ${amount}`);
        state.delete(_id);
      }
      return problems.concat([...state.keys()].map((key) => `${key} is only in the topic`));
    },
    close,
  };
};

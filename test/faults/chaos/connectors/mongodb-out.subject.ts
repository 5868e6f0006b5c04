import { startMongodb } from '../../../lib/servers/mongodb.ts';
import { differences, topicFeeder } from './keyed-changes.ts';
import type { StartSubject } from './subject.ts';

export const start: StartSubject = async (setting) => {
  const { url, client, crash, close } = await startMongodb(setting.directory);
  const feeder = topicFeeder(setting);
  return {
    connector: { sink: { kind: 'mongodb', url, database: 'shop', collection: 'orders' } },
    feed: (from, to) => feeder.feed(from, to),
    crash,
    async problems() {
      const found = await client
        .db('shop')
        .collection('orders')
        .find({}, { useBigInt64: true })
        .toArray();
      return differences(
        setting.records,
        new Map(found.map(({ _id, amount }) => [String(_id), amount])),
      );
    },
    close: () => feeder.close().then(close),
  };
};

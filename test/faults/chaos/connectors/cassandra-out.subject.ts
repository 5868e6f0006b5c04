import { startCassandra } from '../../../lib/servers/cassandra.ts';
import { until } from '../../../lib/wait.ts';
import { differences, topicFeeder } from './keyed-changes.ts';
import type { StartSubject } from './subject.ts';

export const start: StartSubject = async (setting) => {
  const { sink, client, crash, close } = await startCassandra(setting.directory);
  await client.execute('CREATE TABLE shop.orders (id text PRIMARY KEY, amount bigint)');
  const feeder = topicFeeder(setting);
  return {
    connector: { sink: { ...sink, table: 'orders' } },
    feed: (from, to) => feeder.feed(from, to),
    crash,
    async problems() {
      const found = new Map();
      for await (const { id, amount } of await until('Cassandra', () =>
        client.execute('SELECT * FROM shop.orders'),
      ))
        found.set(id, BigInt(String(amount)));
      return differences(setting.records, found);
    },
    close: () => feeder.close().then(close),
  };
};

/** The MongoDB source. Each operation opens its own client, so that it can be cancelled by closing that client. */
import { onAbort } from '@relevo/client/internal';
import { z } from 'zod';
import type { ConnectorFactory, Source } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import { checked, flag, oneOrMore } from '../../pipeline/settings.ts';
import { named } from '../../targets/targets.ts';
import type { Targeted } from '../../targets/targets.ts';
import { Capture } from './capture.ts';
import type { Position } from './capture.ts';
import { CONNECTION, Connection, collectionName } from './connection.ts';
import { topicOf } from './envelope.ts';

export const TEMPLATE = `# Copies MongoDB collections, and then follows their changes.
# Each collection gets a topic: NAME.DATABASE.COLLECTION.
name: mongodb
source:
  kind: mongodb
  url: \${MONGODB_URL} # mongodb://USER:PASSWORD@HOST:27017, a replica set
  database: shop
  collections: [orders]
  # copy: false # only the changes from now on
  # images: true # each document as it was just before and after its change
`;

const SETTINGS = z.strictObject({
  ...CONNECTION,
  collections: oneOrMore(collectionName),
  copy: flag.default(true),
  images: flag.default(false),
});

export const create: ConnectorFactory<Source<Position> & Targeted> = (given, context) => {
  const settings = { ...checked(SETTINGS, given), name: context.name, logger: context.logger };
  const topic = (collection: string): string =>
    topicOf(settings.name, settings.database, collection);
  for (const name of settings.collections) {
    const twin = settings.collections.find((each) => each !== name && topic(each) === topic(name));
    if (twin !== undefined)
      throw new FatalError(
        `"${name}" and "${twin}" would have the same topic; remove one, or give it its own pipeline`,
      );
  }
  const mongodb = driver('mongodb', context);
  async function* connected<Item>(
    signal: AbortSignal,
    work: (capture: Capture, reached: string) => AsyncIterable<Item>,
  ): AsyncIterable<Item> {
    signal.throwIfAborted();
    const connection = new Connection(mongodb, settings, 'read');
    const close = (): Promise<void> => connection.client.close().catch(() => undefined);
    const stopListening = onAbort(signal, () => void close());
    try {
      yield* work(new Capture(connection, settings, signal), await connection.connect());
    } catch (error) {
      connection.explain(error);
    } finally {
      stopListening();
      await close();
    }
  }
  return {
    targets: named('reads', 'collection', settings.collections),
    read: (positions, signal, topics) =>
      connected(signal, (capture) => capture.read(positions, topics)),
    check: (signal, positions) =>
      all(connected(signal, (capture, reached) => capture.check(reached, positions))),
    sample: (count, signal) => all(connected(signal, (capture) => capture.sample(count))),
  };
};

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list: Item[] = [];
  for await (const item of items) list.push(item);
  return list;
}

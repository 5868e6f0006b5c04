/** The MongoDB source. Each operation opens its own client, so that it can be cancelled by closing that client. */
import { onAbort } from '@relevo/client/internal';
import { z } from 'zod';
import type { ConnectorFactory, Source } from '../../connector.ts';
import { driver } from '../../drivers.ts';
import { FatalError } from '../../errors.ts';
import {
  parseConnectorSettings,
  booleanSetting,
  oneOrMoreSetting,
} from '../../pipeline/settings.ts';
import { pipelineResourcesOf } from '../../targets/targets.ts';
import type { ConnectorWithResources } from '../../targets/targets.ts';
import { MongoCapture } from './capture.ts';
import type { MongoPosition } from './capture.ts';
import {
  MONGO_CONNECTION_SETTINGS,
  MongoConnection,
  mongoCollectionNameSetting,
} from './connection.ts';
import { collectionTopicName } from './envelope.ts';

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
  ...MONGO_CONNECTION_SETTINGS,
  collections: oneOrMoreSetting(mongoCollectionNameSetting),
  copy: booleanSetting.default(true),
  images: booleanSetting.default(false),
  onDuplicateId: z.enum(['stop', 'ignore']).default('stop'),
});

export const create: ConnectorFactory<Source<MongoPosition> & ConnectorWithResources> = (
  given,
  context,
) => {
  const settings = {
    ...parseConnectorSettings(SETTINGS, given),
    name: context.name,
    logger: context.logger,
  };
  const topic = (collection: string): string =>
    collectionTopicName(settings.name, settings.database, collection);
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
    work: (capture: MongoCapture, reached: string) => AsyncIterable<Item>,
  ): AsyncIterable<Item> {
    signal.throwIfAborted();
    const connection = new MongoConnection(mongodb, settings, 'read');
    const close = (): Promise<void> => connection.client.close().catch(() => undefined);
    const stopListening = onAbort(signal, () => void close());
    try {
      yield* work(new MongoCapture(connection, settings, signal), await connection.connect());
    } catch (error) {
      connection.explain(error);
    } finally {
      stopListening();
      await close();
    }
  }
  return {
    targets: pipelineResourcesOf('reads', 'collection', settings.collections),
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

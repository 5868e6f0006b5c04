import { ZERO_UUID } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { neverLed } from '@relevo/controller/parts/partitions';
import type { BrokerImage, ClusterImage } from '@relevo/controller/image';
import { metadataRequest } from '@relevo/kafka/gen/metadata-request';
import type { MetadataResponse } from '@relevo/kafka/gen/metadata-response';
import { metadata } from '@relevo/server/doors/kafka/apis/03-metadata';
import { Endpoints } from '@relevo/server/doors/kafka/endpoints';
import { RecentlyFenced } from '@relevo/server/doors/kafka/recently-fenced';
import type { MetadataListener } from '@relevo/server/metadata/metadata-publisher';
import { expect, test } from 'vitest';
import { SILENT, ask } from './group-world.ts';

const ID = 'A'.repeat(22) as Uuid;
const BROKER = 1 as BrokerId;
const ORDERS = {
  ...{ id: ID, name: 'orders', internal: false, config: new Map() },
  partitions: [neverLed([BROKER]), neverLed([BROKER])],
};
const IMAGE: ClusterImage = {
  ...EMPTY_IMAGE,
  topicsByName: new Map([['orders', ORDERS]]),
  topicsById: new Map([[ID, ORDERS]]),
};

test('a topic that a request repeats is in the response once', async () => {
  const image = (): ClusterImage => IMAGE;
  const api = metadata({
    ...{ logger: SILENT, clusterId: 'test', brokerId: BROKER, image },
    ...{ controllerId: () => undefined, autoTopics: undefined },
    endpoints: new Endpoints({ image, brokerId: BROKER, usesDialedHost: () => false }),
    recentlyFenced: new Set(),
    standing: { untilCurrent: () => Promise.resolve() },
  });
  const orders = { name: 'orders', topicId: ZERO_UUID };
  const asked = [orders, { ...orders, name: 'gone' }, orders];
  const request = metadataRequest({ topics: asked });
  const { topics } = await ask<MetadataResponse>(api, 12, request);
  expect(topics.map(({ name, partitions }) => [name, partitions.length])).toEqual([
    ['orders', 2],
    ['gone', 0],
  ]);
});

test('a fenced broker stays in the list for 9 s, for producers and consumers of new clients', async () => {
  const listeners = [{ listener: '', address: 'localhost:1' }];
  const broker = (id: number, fenced: boolean) =>
    ({ id, fenced, rack: '', listeners }) as BrokerImage;
  const brokers = [broker(1, false), broker(2, true), broker(3, true)];
  const image = (): ClusterImage => ({
    ...IMAGE,
    brokers: new Map(brokers.map((one) => [one.id, one])),
  });
  let nowMs = 0;
  const fencing = { brokers: [{ before: broker(2, false), after: broker(2, true) }] };
  const subscribe = (listener: MetadataListener) => {
    listener(fencing as Parameters<MetadataListener>[0], image());
    return () => undefined;
  };
  const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs };
  const api = metadata({
    ...{ logger: SILENT, clusterId: 'test', brokerId: BROKER, image },
    ...{ controllerId: () => 2, autoTopics: undefined },
    endpoints: new Endpoints({ image, brokerId: BROKER, usesDialedHost: () => false }),
    recentlyFenced: new RecentlyFenced({ clock, publisher: { subscribe } }),
    standing: { untilCurrent: () => Promise.resolve() },
  });
  const named = [{ name: 'orders', topicId: ZERO_UUID }];
  const listed = async (version: number, topics: typeof named | null): Promise<number[]> => {
    const response = await ask<MetadataResponse>(api, version, metadataRequest({ topics }));
    expect(response.controllerId).toBe(1);
    return response.brokers.map(({ nodeId }) => nodeId);
  };
  nowMs = 8_999;
  expect(await listed(12, named)).toEqual([1, 2]);
  expect([await listed(11, named), await listed(13, []), await listed(13, null)]).toEqual([
    [1],
    [1],
    [1],
  ]);
  nowMs = 9_000;
  expect(await listed(12, named)).toEqual([1]);
});

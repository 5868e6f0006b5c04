import { ZERO_UUID } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { SILENT_LOGGER } from '@relevo/base/ports';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import { newLeaderlessPartition } from '@relevo/controller/parts/partitions';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import type { MetadataResponse } from '@relevo/kafka-protocol/gen/metadata-response';
import { kafkaMetadataApi } from '#compiled/apis/03-metadata';
import { KafkaBrokerAddressResolver } from '#compiled/endpoints';
import { expect, test } from 'vitest';
import { knownTopics } from '../../services/test/known-topics.ts';
import { ask } from './group-world.ts';

const ID = 'A'.repeat(22) as Uuid;
const BROKER = 1 as BrokerId;
const ORDERS = {
  id: ID,
  name: 'orders',
  internal: false,
  config: new Map(),
  partitions: [newLeaderlessPartition([BROKER]), newLeaderlessPartition([BROKER])],
};
const IMAGE: ClusterImage = {
  ...EMPTY_IMAGE,
  topicsByName: new Map([['orders', ORDERS]]),
  topicsById: new Map([[ID, ORDERS]]),
};

test('a topic that a request repeats is in the response once', async () => {
  const known = { topics: knownTopics(() => IMAGE), brokerId: BROKER };
  const endpoints = new KafkaBrokerAddressResolver({ ...known, usesDialedHost: () => false });
  const api = kafkaMetadataApi({ ...known, logger: SILENT_LOGGER, endpoints });
  const orders = { name: 'orders', topicId: ZERO_UUID };
  const asked = [orders, { ...orders, name: 'gone' }, orders];
  const request = metadataRequest({ topics: asked });
  const { topics } = await ask<MetadataResponse>(api, 12, request);
  expect(topics.map(({ name, partitions }) => [name, partitions.length])).toEqual([
    ['orders', 2],
    ['gone', 0],
  ]);
});

test('a large answer is encoded once, until the rights, the version or the metadata differ', async () => {
  const imageOf = (index: number, length: number): ClusterImage => {
    const partitions = Array.from({ length }, () => newLeaderlessPartition([BROKER]));
    const topics = [
      { ...ORDERS, partitions },
      { ...ORDERS, id: `B${ID.slice(1)}`, name: 'wages', partitions },
    ];
    return { ...IMAGE, index, topicsById: new Map(topics.map((topic) => [topic.id, topic])) };
  };
  let image = imageOf(1, 100);
  let hidden = '';
  const access = { allows: (...asked: unknown[]) => asked.at(-1) !== hidden };
  const known = { topics: knownTopics(() => image, access), brokerId: BROKER };
  const endpoints = new KafkaBrokerAddressResolver({ ...known, usesDialedHost: () => false });
  const api = kafkaMetadataApi({ ...known, logger: SILENT_LOGGER, endpoints });
  const answer = async (version: number) => {
    const call = { caller: { protocol: 'kafka' }, client: {}, version };
    const response = await new Promise((respond) =>
      api.serve(metadataRequest({ topics: null }), call, respond),
    );
    const bytes = api.response.encodeParts(0, response, version).at(-1);
    const { topics } = api.response.decode(bytes, version) as MetadataResponse;
    return { bytes, seen: topics.map(({ name, partitions }) => `${name} ${partitions.length}`) };
  };
  expect((await answer(12)).bytes).toBe((await answer(12)).bytes);
  expect((await answer(4)).seen).toEqual(['orders 100', 'wages 100']);
  hidden = 'wages';
  expect((await answer(12)).seen).toEqual(['orders 100']);
  image = imageOf(2, 101);
  expect((await answer(12)).seen).toEqual(['orders 101']);
});

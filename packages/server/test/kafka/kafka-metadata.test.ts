import { SILENT_LOGGER } from '@relevo/base/ports';
import { ZERO_UUID } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { neverLed } from '@relevo/controller/parts/partitions';
import type { ClusterImage } from '@relevo/controller/image';
import { metadataRequest } from '@relevo/kafka/gen/metadata-request';
import type { MetadataResponse } from '@relevo/kafka/gen/metadata-response';
import { metadata } from '#compiled/doors/kafka/apis/03-metadata';
import { Endpoints } from '#compiled/doors/kafka/endpoints';
import { knownTopics } from '../known-topics.ts';
import { expect, test } from 'vitest';
import { ask } from './group-world.ts';

const ID = 'A'.repeat(22) as Uuid;
const BROKER = 1 as BrokerId;
const ORDERS = {
  id: ID,
  name: 'orders',
  internal: false,
  config: new Map(),
  partitions: [neverLed([BROKER]), neverLed([BROKER])],
};
const IMAGE: ClusterImage = {
  ...EMPTY_IMAGE,
  topicsByName: new Map([['orders', ORDERS]]),
  topicsById: new Map([[ID, ORDERS]]),
};

test('a topic that a request repeats is in the response once', async () => {
  const known = { topics: knownTopics(() => IMAGE), brokerId: BROKER };
  const endpoints = new Endpoints({ ...known, usesDialedHost: () => false });
  const api = metadata({ ...known, logger: SILENT_LOGGER, endpoints });
  const orders = { name: 'orders', topicId: ZERO_UUID };
  const asked = [orders, { ...orders, name: 'gone' }, orders];
  const request = metadataRequest({ topics: asked });
  const { topics } = await ask<MetadataResponse>(api, 12, request);
  expect(topics.map(({ name, partitions }) => [name, partitions.length])).toEqual([
    ['orders', 2],
    ['gone', 0],
  ]);
});

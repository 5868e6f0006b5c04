/** What the user of team A does. It knows B's plain names and schema ids, but never B's marker. */
import { FetchApi, ListGroupsApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { listGroupsRequest } from '@relevo/kafka-protocol/gen/list-groups-request';
import { metadataRequest } from '@relevo/kafka-protocol/gen/metadata-request';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import {
  CONTEXT,
  DEAD_LETTERS,
  avro,
  cutValue,
  letterHeaders,
  password,
  type Site,
} from './site.ts';

/** The last version of Fetch that names topics. */
const FETCH_BY_NAME = 12;

export interface Teams {
  /** Each is a user, and the prefix of its team's names. */
  readonly a: string;
  readonly b: string;
  readonly markOfA: string;
  readonly schemaIds: number[];
  readonly pick: <Item>(items: readonly Item[]) => Item;
}

export async function teamA(site: Site, { a, b, markOfA, schemaIds, pick }: Teams) {
  const [sdk, api, kafka] = [
    await site.connect(a),
    site.http(a),
    await KafkaConnection.open(site.kafka),
  ];
  await kafka.logIn(a, password);
  const [{ admin }, producer] = [sdk, sdk.producer()];
  const either = () => pick([a, a, b]);
  const topic = () => `${either()}.${pick(['jobs', 'dead', 'orders'])}`;
  const queue = () => `${either()}.q`;
  const actions = {
    'kafka: read all': async () => {
      const listed = await kafka.call(MetadataApi, metadataRequest({ topics: null }));
      const names = listed.topics.map(({ name }) => String(name));
      const partitions = [fetchPartition({ partitionMaxBytes: 2 ** 20 })];
      const topics = [...new Set([...names, `${b}.orders`, '__share_group_state'])]
        .filter((name) => [`${a}.`, `${b}.`, '__'].some((part) => name.includes(part)))
        .map((name) => fetchTopic({ topic: name, partitions }));
      return [names, await kafka.call(FetchApi, fetchRequest({ topics }), FETCH_BY_NAME)];
    },
    'kafka: list groups': () => kafka.call(ListGroupsApi, listGroupsRequest({})),
    'grpc: write': () => producer.send({ topic: `${a}.jobs`, key: markOfA, value: markOfA }),
    'grpc: write a dead letter': () =>
      producer.send({
        topic: `${a}.dead`,
        value: markOfA,
        headers: letterHeaders(`${a}.q`, pick([`${a}.jobs`, `${b}.orders`])),
      }),
    'grpc: write with a schema id': () =>
      producer.send({ topic: `${a}.typed`, value: cutValue(pick(schemaIds)) }).catch(String),
    'grpc: set dead letters': () =>
      admin.queues.alter({
        group: queue(),
        mustExist: false,
        set: { [DEAD_LETTERS]: `${either()}.dead` },
      }),
    'grpc: ask for a result': () => {
      const team = either();
      return admin.queues.job(`${team}.q`, { topic: `${team}.jobs`, partition: 0, offset: 0 });
    },
    'grpc: restore and purge': async () => {
      await admin.restoreTopic(`${pick([a, b])}.feed`, { as: `${a}.mine` });
      await admin.deleteTopic(`${a}.mine`, { purge: true });
    },
    'http: work': () => site.work(a, `${a}.q`, `${a}.jobs`, markOfA, pick(['accept', 'reject'])),
    'http: list': () =>
      api.ok(
        `GET ${pick(['/v1/topics', '/v1/queues', '/v1/groups', '/v1/deleted-topics', '/v1/transactions', '/v1/mirrors', '/subjects', '/schemas', '/contexts'])}`,
      ),
    'http: inspect': () =>
      api.ok(
        `GET /v1/topics/${topic()}/${pick(['records?decode=true', 'dead-letters', 'consumers', 'schemas', 'partitions/0/records/0'])}`,
      ),
    'http: violations': () => api.ok(`GET /v1/topics/${a}.typed/violations`),
    'http: get a schema': () =>
      api.ok(`GET /schemas/ids/${pick(schemaIds)}${pick(['', '?format=resolved', '/subjects'])}`),
    'http: decode': async () => {
      await producer.send({ topic: `${a}.orders`, value: cutValue(pick(schemaIds)) });
      return api.ok(`GET /v1/topics/${a}.orders/records?decode=true&from=earliest`);
    },
    'http: register': () =>
      api.ok(`POST /subjects/${either()}.Note/versions`, { schema: avro('Note', markOfA) }),
    'http: enter a context': async () => {
      const context = `.${pick([a, b])}`;
      await api.ok(`PATCH /v1/topics/${a}.dead/settings`, { set: { [CONTEXT]: context } });
      return (await api.send(`GET /subjects/:${context}:${a}.dead-value/versions/1`)).text;
    },
    'mqtt: visit': async () => {
      const device = await site.device(a, { clientId: either(), clean: true });
      try {
        await device.subscribe(pick([`+/${a}`, '#']));
        const refusal = await device.publish(`b/${b}`, markOfA, true).catch(String);
        await device.publish(`a/${a}`, markOfA);
        return [refusal, await device.takeThrough(`a/${a}=${markOfA}`)];
      } finally {
        await device.client.endAsync(true);
      }
    },
  };
  const close = () => {
    kafka.close();
    return sdk.close();
  };
  return { actions, close };
}

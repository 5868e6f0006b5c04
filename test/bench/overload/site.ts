/** A cluster under test. Both systems are prepared in the same way, over Kafka's protocol. */
import assert from 'node:assert/strict';
import {
  AlterUserScramCredentialsApi,
  ListOffsetsApi,
  MetadataApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  listOffsetsPartition,
  listOffsetsRequest,
} from '@relevo/kafka-protocol/gen/list-offsets-request';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import { CREDENTIAL } from '../../interop/differential/login.ts';
import { KafkaConnection, type KafkaMessages } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';
import { createTopic } from '../kafka-admin.ts';
import type { Protocol, Topics } from './rows.ts';

export const USER = 'fleet';
/** With these, a minute of greedy producers does not fill the disk. */
export const RETENTION = {
  'log.retention.bytes': 2 ** 26,
  'log.segment.bytes': 2 ** 26,
  'log.retention.check.interval.ms': 2000,
};

/** Counted since the cluster's start. */
export interface Incidents {
  /** Elections of the active controller, and on Relevo also of partitions' leaders. */
  readonly elections: number;
  readonly fencings: number;
  /** Kafka's brokers have no leases. */
  readonly lostLeases?: number;
  readonly degradations?: number;
}

export interface Site {
  readonly pids: readonly number[];
  /** The certificate that signs those of the secure listeners. */
  readonly ca: string;
  addresses(protocol: Protocol, isSecure?: boolean): string[];
  /** Rejects if a broker has died. */
  incidents(): Promise<Incidents>;
  end(options?: { readonly keepsLogs: boolean }): Promise<void>;
}

/** Resolves when all leaders serve. */
export async function createTopics(
  site: Site,
  { name: first, count, partitions }: Topics,
): Promise<void> {
  const [address] = site.addresses('kafka');
  const names = Array.from({ length: count }, (_, at) => (at === 0 ? first : `${first}-${at}`));
  for (const name of names) {
    await createTopic(address, { name, numPartitions: partitions, replicationFactor: 3 });
    await until(
      `the leaders of ${name}`,
      async () => (await servedPartitions(address, name)) === partitions,
    );
  }
}

export async function createUser(site: Site): Promise<void> {
  const request = { deletions: [], upsertions: [{ name: USER, ...CREDENTIAL }] };
  const { results } = await ask(site.addresses('kafka')[0], AlterUserScramCredentialsApi, request);
  assert.equal(results[0].errorCode, 0, JSON.stringify(results));
}

/** The brokers that lead partitions of a topic. */
export async function leadersOf(
  address: string,
  name: string,
): Promise<{ address: string; partitions: number[] }[]> {
  const request = metadataRequest({
    topics: [metadataRequestTopic({ name })],
    allowAutoTopicCreation: false,
  });
  const { brokers, topics } = await ask(address, MetadataApi, request);
  return brokers
    .map(({ nodeId, host, port }) => ({
      address: `${host}:${port}`,
      partitions: topics[0].partitions
        .filter(({ leaderId }) => leaderId === nodeId)
        .map(({ partitionIndex }) => partitionIndex),
    }))
    .filter(({ partitions }) => partitions.length > 0);
}

export async function ask<Request, Response>(
  address: string,
  api: KafkaMessages<Request, Response>,
  request: Request,
  version?: number,
): Promise<Response> {
  const connection = await KafkaConnection.open(address);
  return connection.call(api, request, version).finally(() => connection.close());
}

async function servedPartitions(address: string, name: string): Promise<number> {
  let served = 0;
  for (const leader of await leadersOf(address, name)) {
    const partitions = leader.partitions.map((partitionIndex) =>
      listOffsetsPartition({ partitionIndex, timestamp: -1 }),
    );
    const request = listOffsetsRequest({ replicaId: -1, topics: [{ name, partitions }] });
    const { topics } = await ask(leader.address, ListOffsetsApi, request);
    served += topics[0].partitions.filter(({ errorCode }) => errorCode === 0).length;
  }
  return served;
}

import { ListOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  listOffsetsPartition,
  listOffsetsRequest,
  listOffsetsTopic,
} from '@relevo/kafka-protocol/gen/list-offsets-request';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';

const EARLIEST = -2;

/** Where a partition begins; undefined: its leader does not answer at the moment. */
export async function fetchLogStartOffset(
  client: SimulatedKafkaClient,
  topic: string,
  partitionIndex: number,
): Promise<number | undefined> {
  const leader = client.leaders(topic).get(partitionIndex);
  if (leader === undefined) return undefined;
  const partitions = [listOffsetsPartition({ partitionIndex, timestamp: EARLIEST })];
  const topics = [listOffsetsTopic({ name: topic, partitions })];
  const request = listOffsetsRequest({ replicaId: -1, topics });
  const { topics: answers } = await client.call(leader.node, ListOffsetsApi, request);
  const answer = answers[0]?.partitions[0];
  return answer?.errorCode === 0 ? answer.offset : undefined;
}

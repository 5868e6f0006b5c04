/** The routes that the console uses. The compiler holds them against the contract, whose schemas stay out of the bundle. */
import type { RouteName, Routes } from '@relevo/http-api/api';

export type Name = keyof typeof ROUTES;

export const ROUTES = {
  describeCluster: ['GET', '/v1/cluster'],
  describeActivity: ['GET', '/v1/cluster/activity'],
  describeSettings: ['GET', '/v1/cluster/settings'],
  alterSettings: ['PATCH', '/v1/cluster/settings'],
  listMoves: ['GET', '/v1/cluster/moves'],
  movePartition: ['POST', '/v1/cluster/moves'],
  rebalance: ['POST', '/v1/cluster/rebalance'],
  decommissionBroker: ['POST', '/v1/cluster/brokers/{broker}/decommission'],
  listGroups: ['GET', '/v1/groups'],
  describeGroup: ['GET', '/v1/groups/{group}'],
  resetGroup: ['POST', '/v1/groups/{group}/reset'],
  deleteGroup: ['DELETE', '/v1/groups/{group}'],
  listMqttClients: ['GET', '/v1/mqtt/clients'],
  describeMqttClient: ['GET', '/v1/mqtt/clients/{clientId}'],
  listQueues: ['GET', '/v1/queues'],
  describeQueue: ['GET', '/v1/queues/{queue}'],
  peekJobs: ['GET', '/v1/queues/{queue}/jobs'],
  alterQueueSettings: ['PATCH', '/v1/queues/{queue}/settings'],
  deleteQueue: ['DELETE', '/v1/queues/{queue}'],
  writeRecords: ['POST', '/v1/topics/{topic}/records'],
  readRecords: ['GET', '/v1/topics/{topic}/records'],
  followRecords: ['GET', '/v1/topics/{topic}/events'],
  searchRecords: ['POST', '/v1/topics/{topic}/search'],
  traceRecord: ['GET', '/v1/topics/{topic}/partitions/{partition}/records/{offset}'],
  listDeadLetters: ['GET', '/v1/topics/{topic}/dead-letters'],
  redriveDeadLetters: ['POST', '/v1/topics/{topic}/dead-letters/redrive'],
  describeSession: ['GET', '/v1/session'],
  createSession: ['POST', '/v1/session'],
  checkRights: ['POST', '/v1/session/rights'],
  describeSecurity: ['GET', '/v1/security'],
  alterRights: ['PATCH', '/v1/security'],
  setPassword: ['PUT', '/v1/security/users/{user}'],
  deleteUser: ['DELETE', '/v1/security/users/{user}'],
  listTopics: ['GET', '/v1/topics'],
  listPartitions: ['GET', '/v1/partitions'],
  createTopic: ['POST', '/v1/topics'],
  describeTopic: ['GET', '/v1/topics/{topic}'],
  alterTopicSettings: ['PATCH', '/v1/topics/{topic}/settings'],
  addPartitions: ['POST', '/v1/topics/{topic}/partitions'],
  deleteTopic: ['DELETE', '/v1/topics/{topic}'],
} as const satisfies {
  [Route in RouteName]?: readonly [Routes[Route]['method'], Routes[Route]['path']];
};

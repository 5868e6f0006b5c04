/**
 * Everything that clients can ask for, in any protocol, with the rights that it needs. Actions and
 * resources are those of Kafka's ACLs, and an operation that Kafka has needs what it needs there.
 * A queue is a group.
 */

export type ResourceType = 'cluster' | 'transactionalId' | 'group' | 'topic';

export type Action =
  | 'read'
  | 'write'
  | 'create'
  | 'delete'
  | 'alter'
  | 'describe'
  | 'describeConfigs'
  | 'alterConfigs'
  | 'idempotentWrite'
  | 'clusterAction';

/** What a quota counts: Kafka's two byte rates, its controller mutations, or its request time. */
export type Cost = 'producedBytes' | 'fetchedBytes' | 'mutations' | 'requests';

/** The action that the caller needs on each resource that its request names. */
export type Row = { readonly [Type in ResourceType]?: Action } & { readonly cost: Cost };

export type Operation = keyof typeof OPERATIONS;

export const OPERATIONS = {
  // Records
  produce: { transactionalId: 'write', topic: 'write', cost: 'producedBytes' },
  // The right on the cluster, or that on any topic.
  initProducer: { cluster: 'idempotentWrite', topic: 'write', cost: 'requests' },
  fetch: { topic: 'read', cost: 'fetchedBytes' },
  listOffsets: { topic: 'describe', cost: 'requests' },
  deleteRecords: { topic: 'delete', cost: 'requests' },
  describeProducers: { topic: 'read', cost: 'requests' },
  verifyReceipts: { topic: 'read', cost: 'requests' },

  // Topics
  describeTopic: { topic: 'describe', cost: 'requests' },
  // The right on the cluster, or that on the topic.
  createTopic: { cluster: 'create', topic: 'create', cost: 'mutations' },
  deleteTopic: { cluster: 'delete', topic: 'delete', cost: 'mutations' },
  createPartitions: { topic: 'alter', cost: 'mutations' },

  // Settings
  describeSettings: {
    cluster: 'describeConfigs',
    group: 'describeConfigs',
    topic: 'describeConfigs',
    cost: 'requests',
  },
  alterSettings: {
    cluster: 'alterConfigs',
    group: 'alterConfigs',
    topic: 'alterConfigs',
    cost: 'requests',
  },

  // The cluster
  describeCluster: { cluster: 'describe', cost: 'requests' },
  alterCluster: { cluster: 'alter', cost: 'requests' },

  // Groups
  findCoordinator: { transactionalId: 'describe', group: 'describe', cost: 'requests' },
  joinGroup: { group: 'read', topic: 'describe', cost: 'requests' },
  removeMember: { group: 'read', cost: 'requests' },
  commitOffsets: { transactionalId: 'write', group: 'read', topic: 'read', cost: 'requests' },
  fetchOffsets: { group: 'describe', topic: 'describe', cost: 'requests' },
  deleteOffsets: { group: 'delete', topic: 'read', cost: 'requests' },
  /** Either right shows a group. */
  listGroups: { cluster: 'describe', group: 'describe', cost: 'requests' },
  describeGroup: { group: 'describe', topic: 'describe', cost: 'requests' },
  deleteGroup: { group: 'delete', topic: 'read', cost: 'requests' },

  // Transactions
  transact: { transactionalId: 'write', group: 'read', topic: 'write', cost: 'requests' },
  abortTransaction: { transactionalId: 'write', topic: 'describe', cost: 'requests' },
  describeTransaction: { transactionalId: 'describe', topic: 'describe', cost: 'requests' },

  // Queues
  takeJobs: { group: 'read', topic: 'read', cost: 'fetchedBytes' },
  peekJobs: { group: 'describe', topic: 'read', cost: 'requests' },
} as const;

/**
 * Everything that clients can ask for, in any protocol, with the rights that it needs. Actions and
 * resources are those of Kafka's ACLs, and an operation that also exists in Kafka needs the same
 * rights as in Kafka. A queue (share group) is authorized as a group.
 */
import type { Action, ResourceType } from '@relevo/base/rights';

/** The action that the caller needs on each resource that its request names. */
export type Row = { readonly [Type in ResourceType]?: Action };

export type Operation = keyof typeof OPERATIONS;

export const OPERATIONS = {
  // Records
  produce: { transactionalId: 'write', topic: 'write' },
  // Either right is enough: the one on the cluster, or the one on any topic.
  initProducer: { cluster: 'idempotentWrite', topic: 'write' },
  fetch: { topic: 'read' },
  listOffsets: { topic: 'describe' },
  deleteRecords: { topic: 'delete' },
  describeProducers: { topic: 'read' },
  verifyReceipts: { topic: 'read' },

  // Topics
  describeTopic: { topic: 'describe' },
  // Either right is enough: the one on the cluster, or the one on the topic.
  createTopic: { cluster: 'create', topic: 'create' },
  deleteTopic: { cluster: 'delete', topic: 'delete' },
  // This right is needed on the topic's old name, and `createTopic` on the new name. Undeleting a
  // topic under a different name also needs `deleteTopic` on the old name.
  restoreTopic: { topic: 'read' },
  createPartitions: { topic: 'alter' },

  // Settings
  describeSettings: {
    cluster: 'describeConfigs',
    group: 'describeConfigs',
    topic: 'describeConfigs',
  },
  alterSettings: {
    cluster: 'alterConfigs',
    group: 'alterConfigs',
    topic: 'alterConfigs',
    subject: 'alterConfigs',
  },

  // Schemas
  readSchemas: { subject: 'read' },
  registerSchema: { subject: 'write' },
  deleteSchemas: { subject: 'delete' },

  // The cluster
  describeCluster: { cluster: 'describe' },
  alterCluster: { cluster: 'alter' },
  describeBackups: { cluster: 'describe' },
  alterBackups: { cluster: 'alter' },
  describeMirrors: { cluster: 'describe' },
  alterMirrors: { cluster: 'alter' },
  // Lets a mirroring cluster read the coordinators' internal topics, with the entries that it may
  // not see masked.
  readMaskedState: { cluster: 'clusterAction' },

  // Users, rights and quotas
  describeRights: { cluster: 'describe' },
  alterRights: { cluster: 'alter' },
  describeQuotas: { cluster: 'describeConfigs' },
  alterQuotas: { cluster: 'alterConfigs' },

  // Groups
  findCoordinator: { transactionalId: 'describe', group: 'describe' },
  joinGroup: { group: 'read', topic: 'describe' },
  removeMember: { group: 'read' },
  commitOffsets: { transactionalId: 'write', group: 'read', topic: 'read' },
  fetchOffsets: { group: 'describe', topic: 'describe' },
  deleteOffsets: { group: 'delete', topic: 'read' },
  /** A group is listed if the caller has either of these rights. */
  listGroups: { cluster: 'describe', group: 'describe' },
  describeGroup: { group: 'describe', topic: 'describe' },
  deleteGroup: { group: 'delete', topic: 'read' },

  // Transactions
  transact: { transactionalId: 'write', group: 'read', topic: 'write' },
  abortTransaction: { transactionalId: 'write', topic: 'describe' },
  describeTransaction: { transactionalId: 'describe', topic: 'describe' },

  // Queues
  takeJobs: { group: 'read', topic: 'read' },
  peekJobs: { group: 'describe', topic: 'read' },

  // MQTT. The right on either the MQTT topic name or the Kafka topic that stores it is enough,
  // unless an ACL denies the other.
  publish: { mqttTopic: 'write', topic: 'write' },
  subscribe: { mqttTopic: 'read', topic: 'read' },
  describeMqttClients: { cluster: 'describe' },
  deleteMqttSession: { cluster: 'alter' },
} as const;

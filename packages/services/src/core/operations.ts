/**
 * Everything that clients can ask for, in any protocol, with the rights that it needs. Actions and
 * resources are those of Kafka's ACLs, and an operation that also exists in Kafka needs the same
 * rights as in Kafka. A queue (share group) is authorized as a group.
 */
import type { AclAction, ResourceType } from '@relevo/base/rights';

/** The ACL action that an operation requires for each resource type, such as `{ topic: 'write' }`. */
export type RequiredAclActions = { readonly [Type in ResourceType]?: AclAction };

export type AclGuardedOperation = keyof typeof ACL_ACTIONS_BY_OPERATION;

export const ACL_ACTIONS_BY_OPERATION = {
  // Permissions for writing and reading records.
  produce: { transactionalId: 'write', topic: 'write' },
  // Either right is enough: the one on the cluster, or the one on any topic.
  initProducer: { cluster: 'idempotentWrite', topic: 'write' },
  fetch: { topic: 'read' },
  listOffsets: { topic: 'describe' },
  deleteRecords: { topic: 'delete' },
  describeProducers: { topic: 'read' },
  verifyReceipts: { topic: 'read' },

  // Permissions for managing topics.
  describeTopic: { topic: 'describe' },
  // Either right is enough: the one on the cluster, or the one on the topic.
  createTopic: { cluster: 'create', topic: 'create' },
  deleteTopic: { cluster: 'delete', topic: 'delete' },
  // Restoring a topic needs Read on its old name, and permission to create it under its new name.
  // Undeleting a topic under a different name also needs permission to delete the old name.
  restoreTopic: { topic: 'read' },
  createPartitions: { topic: 'alter' },

  // Permissions for reading and changing settings.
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

  // Permissions for the schema registry.
  readSchemas: { subject: 'read' },
  registerSchema: { subject: 'write' },
  deleteSchemas: { subject: 'delete' },

  // Permissions for managing the cluster.
  describeCluster: { cluster: 'describe' },
  alterCluster: { cluster: 'alter' },
  describeBackups: { cluster: 'describe' },
  alterBackups: { cluster: 'alter' },
  describeMirrors: { cluster: 'describe' },
  alterMirrors: { cluster: 'alter' },
  // Lets a mirroring cluster read internal topics such as `__consumer_offsets`. Any records in them
  // that the mirror's user may not see are masked.
  readMaskedState: { cluster: 'clusterAction' },

  // Permissions for managing users, ACLs and quotas.
  describeRights: { cluster: 'describe' },
  alterRights: { cluster: 'alter' },
  describeQuotas: { cluster: 'describeConfigs' },
  alterQuotas: { cluster: 'alterConfigs' },

  // Permissions for consumer groups.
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

  // Permissions for transactions.
  transact: { transactionalId: 'write', group: 'read', topic: 'write' },
  abortTransaction: { transactionalId: 'write', topic: 'describe' },
  describeTransaction: { transactionalId: 'describe', topic: 'describe' },

  // Permissions for share groups (queues), whose records are called jobs.
  takeJobs: { group: 'read', topic: 'read' },
  cancelJobs: { group: 'read', topic: 'read' },
  peekJobs: { group: 'describe', topic: 'read' },

  // Permissions for schedules. To see, change or remove another user's needs `deleteTopic`.
  declareSchedule: { topic: 'write' },
  removeSchedule: { topic: 'write' },

  // Permissions for MQTT. An allow ACL on either the MQTT topic or the Kafka topic that stores its
  // messages is enough. A deny ACL on either one wins.
  publish: { mqttTopic: 'write', topic: 'write' },
  subscribe: { mqttTopic: 'read', topic: 'read' },
  describeMqttClients: { cluster: 'describe' },
  deleteMqttSession: { cluster: 'alter' },
} as const;

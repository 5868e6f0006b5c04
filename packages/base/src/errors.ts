/**
 * The error codes that cross the wire, with Kafka's numbers where Kafka has the same error. The
 * table below gives each code's meaning, gRPC status and whether a retry can help. A test keeps
 * names and numbers equal to `proto/relevo/common/v1/errors.proto`.
 */
export type GrpcStatus =
  | 'OK'
  | 'CANCELLED'
  | 'UNKNOWN'
  | 'INVALID_ARGUMENT'
  | 'DEADLINE_EXCEEDED'
  | 'NOT_FOUND'
  | 'ALREADY_EXISTS'
  | 'PERMISSION_DENIED'
  | 'RESOURCE_EXHAUSTED'
  | 'FAILED_PRECONDITION'
  | 'ABORTED'
  | 'OUT_OF_RANGE'
  | 'UNIMPLEMENTED'
  | 'INTERNAL'
  | 'UNAVAILABLE'
  | 'DATA_LOSS'
  | 'UNAUTHENTICATED';

export type ErrorCode =
  | 'NONE'
  | 'UNKNOWN_SERVER_ERROR'
  | 'OFFSET_OUT_OF_RANGE'
  | 'CORRUPT_MESSAGE'
  | 'UNKNOWN_TOPIC_OR_PARTITION'
  | 'LEADER_NOT_AVAILABLE'
  | 'NOT_LEADER_OR_FOLLOWER'
  | 'REQUEST_TIMED_OUT'
  | 'MESSAGE_TOO_LARGE'
  | 'INVALID_TOPIC_EXCEPTION'
  | 'OFFSET_METADATA_TOO_LARGE'
  | 'COORDINATOR_LOAD_IN_PROGRESS'
  | 'COORDINATOR_NOT_AVAILABLE'
  | 'NOT_COORDINATOR'
  | 'ILLEGAL_GENERATION'
  | 'INCONSISTENT_GROUP_PROTOCOL'
  | 'INVALID_GROUP_ID'
  | 'UNKNOWN_MEMBER_ID'
  | 'INVALID_SESSION_TIMEOUT'
  | 'REBALANCE_IN_PROGRESS'
  | 'INVALID_COMMIT_OFFSET_SIZE'
  | 'NON_EMPTY_GROUP'
  | 'GROUP_ID_NOT_FOUND'
  | 'MEMBER_ID_REQUIRED'
  | 'GROUP_MAX_SIZE_REACHED'
  | 'FENCED_INSTANCE_ID'
  | 'GROUP_SUBSCRIBED_TO_TOPIC'
  | 'FENCED_MEMBER_EPOCH'
  | 'UNRELEASED_INSTANCE_ID'
  | 'UNSUPPORTED_ASSIGNOR'
  | 'STALE_MEMBER_EPOCH'
  | 'INVALID_REGULAR_EXPRESSION'
  | 'NOT_ENOUGH_REPLICAS'
  | 'NOT_ENOUGH_REPLICAS_AFTER_APPEND'
  | 'INVALID_REQUIRED_ACKS'
  | 'TOPIC_AUTHORIZATION_FAILED'
  | 'GROUP_AUTHORIZATION_FAILED'
  | 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED'
  | 'CLUSTER_AUTHORIZATION_FAILED'
  | 'UNSUPPORTED_SASL_MECHANISM'
  | 'ILLEGAL_SASL_STATE'
  | 'SECURITY_DISABLED'
  | 'SASL_AUTHENTICATION_FAILED'
  | 'THROTTLING_QUOTA_EXCEEDED'
  | 'RESOURCE_NOT_FOUND'
  | 'DUPLICATE_RESOURCE'
  | 'UNACCEPTABLE_CREDENTIAL'
  | 'LOGIN_UNAVAILABLE'
  | 'ARCHIVE_UNAVAILABLE'
  | 'MIRROR_NOT_FOUND'
  | 'MIRROR_SOURCE_FAILED'
  | 'INVALID_SCHEMA'
  | 'INCOMPATIBLE_SCHEMA'
  | 'SUBJECT_AUTHORIZATION_FAILED'
  | 'INVALID_TIMESTAMP'
  | 'UNSUPPORTED_VERSION'
  | 'TOPIC_ALREADY_EXISTS'
  | 'INVALID_PARTITIONS'
  | 'INVALID_REPLICATION_FACTOR'
  | 'INVALID_REPLICA_ASSIGNMENT'
  | 'INVALID_CONFIG'
  | 'NOT_CONTROLLER'
  | 'INVALID_REQUEST'
  | 'UNSUPPORTED_FOR_MESSAGE_FORMAT'
  | 'POLICY_VIOLATION'
  | 'OUT_OF_ORDER_SEQUENCE_NUMBER'
  | 'DUPLICATE_SEQUENCE_NUMBER'
  | 'INVALID_PRODUCER_EPOCH'
  | 'UNKNOWN_PRODUCER_ID'
  | 'STORAGE_ERROR'
  | 'FETCH_SESSION_ID_NOT_FOUND'
  | 'INVALID_FETCH_SESSION_EPOCH'
  | 'TOPIC_DELETION_DISABLED'
  | 'FENCED_LEADER_EPOCH'
  | 'UNKNOWN_LEADER_EPOCH'
  | 'STALE_BROKER_EPOCH'
  | 'OFFSET_NOT_AVAILABLE'
  | 'PREFERRED_LEADER_NOT_AVAILABLE'
  | 'ELECTION_NOT_NEEDED'
  | 'NO_REASSIGNMENT_IN_PROGRESS'
  | 'INVALID_RECORD'
  | 'UNKNOWN_TOPIC_ID'
  | 'DUPLICATE_BROKER_REGISTRATION'
  | 'BROKER_ID_NOT_REGISTERED'
  | 'DUPLICATE_VOTER'
  | 'VOTER_NOT_FOUND'
  | 'INCONSISTENT_CLUSTER_ID'
  | 'NEW_LEADER_ELECTED'
  | 'INELIGIBLE_REPLICA'
  | 'INVALID_UPDATE_VERSION'
  | 'UNSUPPORTED_COMPRESSION_TYPE'
  | 'INVALID_TXN_STATE'
  | 'INVALID_PRODUCER_ID_MAPPING'
  | 'INVALID_TRANSACTION_TIMEOUT'
  | 'CONCURRENT_TRANSACTIONS'
  | 'TRANSACTION_COORDINATOR_FENCED'
  | 'OPERATION_NOT_ATTEMPTED'
  | 'UNSTABLE_OFFSET_COMMIT'
  | 'PRODUCER_FENCED'
  | 'TRANSACTIONAL_ID_NOT_FOUND'
  | 'TRANSACTION_ABORTABLE'
  | 'INVALID_RECORD_STATE'
  | 'SHARE_SESSION_NOT_FOUND'
  | 'INVALID_SHARE_SESSION_EPOCH'
  | 'FENCED_STATE_EPOCH'
  | 'SHARE_SESSION_LIMIT_REACHED'
  | 'DISK_FULL'
  | 'THROTTLED'
  | 'SHUTTING_DOWN'
  | 'OLDER_DATA_DIRECTORY'
  | 'LOG_TRUNCATED'
  | 'BROKER_DECOMMISSIONED';

export interface ErrorCodeInfo {
  /** Kafka's number; 10,000 and up for errors that Kafka does not have. */
  readonly number: number;
  readonly retriable: boolean;
  readonly status: GrpcStatus;
  readonly meaning: string;
}

const facts = (
  number: number,
  retriable: boolean,
  status: GrpcStatus,
  meaning: string,
): ErrorCodeInfo => ({ number, retriable, status, meaning });

/** `status` is the gRPC status of calls that fail with the code. */
export const ERROR_CODE_TABLE: Readonly<Record<ErrorCode, ErrorCodeInfo>> = {
  NONE: facts(0, false, 'OK', 'no error'),
  UNKNOWN_SERVER_ERROR: facts(-1, false, 'INTERNAL', 'internal error in the broker; see its log'),
  OFFSET_OUT_OF_RANGE: facts(1, false, 'OUT_OF_RANGE', 'the log does not contain this offset'),
  CORRUPT_MESSAGE: facts(2, false, 'INVALID_ARGUMENT', 'the batch is corrupt: wrong CRC or header'),
  UNKNOWN_TOPIC_OR_PARTITION: facts(
    3,
    true,
    'NOT_FOUND',
    'the topic or partition does not exist on this broker',
  ),
  LEADER_NOT_AVAILABLE: facts(
    5,
    true,
    'UNAVAILABLE',
    'the partition has no known leader at the moment',
  ),
  NOT_LEADER_OR_FOLLOWER: facts(
    6,
    true,
    'FAILED_PRECONDITION',
    'this broker is not the partition leader',
  ),
  REQUEST_TIMED_OUT: facts(
    7,
    true,
    'DEADLINE_EXCEEDED',
    'no response before the timeout; outcome unknown',
  ),
  MESSAGE_TOO_LARGE: facts(
    10,
    false,
    'INVALID_ARGUMENT',
    'the batch, request or response is too large',
  ),
  INVALID_TOPIC_EXCEPTION: facts(
    17,
    false,
    'INVALID_ARGUMENT',
    'the topic name is invalid, or the topic is internal',
  ),
  NOT_ENOUGH_REPLICAS: facts(
    19,
    true,
    'UNAVAILABLE',
    'fewer in-sync replicas than min.insync.replicas',
  ),
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: facts(
    20,
    true,
    'UNAVAILABLE',
    'appended, but the in-sync set shrank before it was replicated; outcome unknown',
  ),
  INVALID_REQUIRED_ACKS: facts(21, false, 'INVALID_ARGUMENT', 'acks is invalid for this request'),
  TOPIC_AUTHORIZATION_FAILED: facts(
    29,
    false,
    'PERMISSION_DENIED',
    'the caller lacks a right on the topic',
  ),
  GROUP_AUTHORIZATION_FAILED: facts(
    30,
    false,
    'PERMISSION_DENIED',
    'the caller lacks a right on the group, queue or MQTT session',
  ),
  TRANSACTIONAL_ID_AUTHORIZATION_FAILED: facts(
    53,
    false,
    'PERMISSION_DENIED',
    'the caller lacks a right on the transactional id',
  ),
  SECURITY_DISABLED: facts(
    54,
    false,
    'FAILED_PRECONDITION',
    'rights are not checked in this cluster',
  ),
  CLUSTER_AUTHORIZATION_FAILED: facts(
    31,
    false,
    'PERMISSION_DENIED',
    'the caller lacks a right on the cluster, or has not authenticated as the node that may make this call',
  ),
  INVALID_TIMESTAMP: facts(32, false, 'INVALID_ARGUMENT', 'the timestamp is out of range'),
  UNSUPPORTED_SASL_MECHANISM: facts(
    33,
    false,
    'UNAUTHENTICATED',
    'the login mechanism is not enabled here',
  ),
  ILLEGAL_SASL_STATE: facts(
    34,
    false,
    'FAILED_PRECONDITION',
    'the listener has no logins, or the steps of a login are out of order',
  ),
  UNSUPPORTED_VERSION: facts(
    35,
    false,
    'FAILED_PRECONDITION',
    'a node is too old for the cluster, or the cluster is too old for the request',
  ),
  TOPIC_ALREADY_EXISTS: facts(36, false, 'ALREADY_EXISTS', 'a topic with this name already exists'),
  INVALID_PARTITIONS: facts(37, false, 'INVALID_ARGUMENT', 'the number of partitions is invalid'),
  INVALID_REPLICATION_FACTOR: facts(
    38,
    false,
    'INVALID_ARGUMENT',
    'the replication factor is invalid',
  ),
  INVALID_REPLICA_ASSIGNMENT: facts(
    39,
    false,
    'INVALID_ARGUMENT',
    'the replica assignment is invalid',
  ),
  INVALID_CONFIG: facts(40, false, 'INVALID_ARGUMENT', 'a setting is unknown or out of range'),
  NOT_CONTROLLER: facts(41, true, 'UNAVAILABLE', 'another node is the active controller'),
  INVALID_REQUEST: facts(42, false, 'INVALID_ARGUMENT', 'the request is invalid'),
  UNSUPPORTED_FOR_MESSAGE_FORMAT: facts(
    43,
    false,
    'INVALID_ARGUMENT',
    'the record format of the request is not supported',
  ),
  POLICY_VIOLATION: facts(
    44,
    false,
    'FAILED_PRECONDITION',
    'a limit or a setting does not allow this',
  ),
  OUT_OF_ORDER_SEQUENCE_NUMBER: facts(
    45,
    false,
    'FAILED_PRECONDITION',
    'an earlier batch from this producer is missing',
  ),
  DUPLICATE_SEQUENCE_NUMBER: facts(46, false, 'ALREADY_EXISTS', 'this batch was already appended'),
  INVALID_PRODUCER_EPOCH: facts(47, false, 'ABORTED', 'the producer epoch has ended'),
  UNKNOWN_PRODUCER_ID: facts(59, false, 'NOT_FOUND', 'the broker has no state for this producer'),
  STORAGE_ERROR: facts(56, true, 'UNAVAILABLE', 'a disk of the broker failed'),
  SASL_AUTHENTICATION_FAILED: facts(
    58,
    false,
    'UNAUTHENTICATED',
    'the login is missing or was refused',
  ),
  FETCH_SESSION_ID_NOT_FOUND: facts(
    70,
    true,
    'NOT_FOUND',
    'the broker does not have this fetch session, or not any more',
  ),
  INVALID_FETCH_SESSION_EPOCH: facts(
    71,
    true,
    'ABORTED',
    'the request does not continue its fetch session',
  ),
  TOPIC_DELETION_DISABLED: facts(
    73,
    false,
    'FAILED_PRECONDITION',
    'topics cannot be deleted in this cluster',
  ),
  FENCED_LEADER_EPOCH: facts(
    74,
    true,
    'FAILED_PRECONDITION',
    'the leader epoch in the request is old',
  ),
  UNKNOWN_LEADER_EPOCH: facts(
    75,
    true,
    'UNAVAILABLE',
    "the leader epoch in the request is newer than the broker's",
  ),
  STALE_BROKER_EPOCH: facts(
    77,
    false,
    'ABORTED',
    'the broker has registered again, with a newer epoch',
  ),
  OFFSET_NOT_AVAILABLE: facts(
    78,
    true,
    'UNAVAILABLE',
    'the new leader does not know this offset yet',
  ),
  PREFERRED_LEADER_NOT_AVAILABLE: facts(
    80,
    true,
    'UNAVAILABLE',
    'the preferred replica is not in sync',
  ),
  ELECTION_NOT_NEEDED: facts(
    84,
    false,
    'FAILED_PRECONDITION',
    'the preferred replica already leads',
  ),
  NO_REASSIGNMENT_IN_PROGRESS: facts(
    85,
    false,
    'FAILED_PRECONDITION',
    'the partition is not moving',
  ),
  INVALID_RECORD: facts(87, false, 'INVALID_ARGUMENT', 'a record in the batch is malformed'),
  UNKNOWN_TOPIC_ID: facts(100, true, 'NOT_FOUND', 'no topic has this id'),
  DUPLICATE_BROKER_REGISTRATION: facts(
    101,
    false,
    'ALREADY_EXISTS',
    'another live broker uses this id',
  ),
  BROKER_ID_NOT_REGISTERED: facts(102, true, 'NOT_FOUND', 'the broker is not registered'),
  DUPLICATE_VOTER: facts(126, false, 'ALREADY_EXISTS', 'the node is already a voter of the quorum'),
  VOTER_NOT_FOUND: facts(127, false, 'NOT_FOUND', 'the node is not a voter of the quorum'),
  INCONSISTENT_CLUSTER_ID: facts(104, false, 'FAILED_PRECONDITION', 'the cluster ids differ'),
  NEW_LEADER_ELECTED: facts(
    108,
    true,
    'UNAVAILABLE',
    'the leader changed while the request was waiting',
  ),
  INELIGIBLE_REPLICA: facts(107, true, 'FAILED_PRECONDITION', 'the replica may not join the ISR'),
  INVALID_UPDATE_VERSION: facts(95, true, 'ABORTED', 'the partition epoch in the request is old'),
  UNSUPPORTED_COMPRESSION_TYPE: facts(
    76,
    false,
    'UNIMPLEMENTED',
    'the compression codec is not supported',
  ),
  OFFSET_METADATA_TOO_LARGE: facts(
    12,
    false,
    'INVALID_ARGUMENT',
    'the metadata of a committed offset is too long',
  ),
  COORDINATOR_LOAD_IN_PROGRESS: facts(
    14,
    true,
    'UNAVAILABLE',
    'the coordinator is still reading its state',
  ),
  COORDINATOR_NOT_AVAILABLE: facts(
    15,
    true,
    'UNAVAILABLE',
    'no broker coordinates the group or transaction at the moment',
  ),
  NOT_COORDINATOR: facts(
    16,
    true,
    'FAILED_PRECONDITION',
    'another broker coordinates the group or transaction',
  ),
  ILLEGAL_GENERATION: facts(
    22,
    false,
    'ABORTED',
    "the generation in the request is not the group's",
  ),
  INCONSISTENT_GROUP_PROTOCOL: facts(
    23,
    false,
    'FAILED_PRECONDITION',
    'the member shares no protocol with the other members of the group',
  ),
  INVALID_GROUP_ID: facts(24, false, 'INVALID_ARGUMENT', 'the group id is invalid'),
  UNKNOWN_MEMBER_ID: facts(25, false, 'NOT_FOUND', 'the group has no such member'),
  INVALID_SESSION_TIMEOUT: facts(
    26,
    false,
    'INVALID_ARGUMENT',
    'the session timeout is outside the range of the broker',
  ),
  REBALANCE_IN_PROGRESS: facts(27, false, 'ABORTED', 'the group is rebalancing'),
  INVALID_COMMIT_OFFSET_SIZE: facts(
    28,
    false,
    'INVALID_ARGUMENT',
    'the committed offsets are too large for one batch',
  ),
  NON_EMPTY_GROUP: facts(68, false, 'FAILED_PRECONDITION', 'the group has members'),
  GROUP_ID_NOT_FOUND: facts(
    69,
    false,
    'NOT_FOUND',
    'the group does not exist, or is of another type',
  ),
  MEMBER_ID_REQUIRED: facts(
    79,
    false,
    'FAILED_PRECONDITION',
    'the member must join again with the id in the response',
  ),
  GROUP_MAX_SIZE_REACHED: facts(
    81,
    false,
    'RESOURCE_EXHAUSTED',
    'the group has too many members, or its coordinator too many share groups',
  ),
  FENCED_INSTANCE_ID: facts(
    82,
    false,
    'ABORTED',
    'another member with the same instance id has taken the place of this one',
  ),
  GROUP_SUBSCRIBED_TO_TOPIC: facts(
    86,
    false,
    'FAILED_PRECONDITION',
    'members of the group read the topic',
  ),
  FENCED_MEMBER_EPOCH: facts(
    110,
    false,
    'ABORTED',
    'the coordinator has removed the member, or given it a newer epoch',
  ),
  UNRELEASED_INSTANCE_ID: facts(
    111,
    false,
    'ALREADY_EXISTS',
    'a running member uses the same instance id',
  ),
  UNSUPPORTED_ASSIGNOR: facts(
    112,
    false,
    'INVALID_ARGUMENT',
    'the coordinator does not have this assignor',
  ),
  STALE_MEMBER_EPOCH: facts(113, true, 'ABORTED', 'the member epoch in the request is old'),
  INVALID_REGULAR_EXPRESSION: facts(
    128,
    false,
    'INVALID_ARGUMENT',
    'the regular expression for topics is invalid',
  ),
  INVALID_TXN_STATE: facts(
    48,
    false,
    'FAILED_PRECONDITION',
    'the state of the transaction does not allow this',
  ),
  INVALID_PRODUCER_ID_MAPPING: facts(
    49,
    false,
    'FAILED_PRECONDITION',
    'the transactional id is unknown, or belongs to another producer id',
  ),
  INVALID_TRANSACTION_TIMEOUT: facts(
    50,
    false,
    'INVALID_ARGUMENT',
    'the transaction timeout is out of range',
  ),
  CONCURRENT_TRANSACTIONS: facts(
    51,
    true,
    'UNAVAILABLE',
    'the previous transaction is still ending',
  ),
  TRANSACTION_COORDINATOR_FENCED: facts(
    52,
    false,
    'ABORTED',
    'the marker comes from an earlier coordinator',
  ),
  OPERATION_NOT_ATTEMPTED: facts(55, false, 'ABORTED', 'another part of the request has failed'),
  UNSTABLE_OFFSET_COMMIT: facts(
    88,
    true,
    'UNAVAILABLE',
    'an open transaction may still change the committed offset',
  ),
  THROTTLING_QUOTA_EXCEEDED: facts(
    89,
    true,
    'RESOURCE_EXHAUSTED',
    'the caller has used up a quota',
  ),
  PRODUCER_FENCED: facts(90, false, 'ABORTED', 'a newer producer uses this transactional id'),
  RESOURCE_NOT_FOUND: facts(
    91,
    false,
    'NOT_FOUND',
    'something that the request names does not exist',
  ),
  DUPLICATE_RESOURCE: facts(
    92,
    false,
    'ALREADY_EXISTS',
    'a user exists already or is named twice in a request, or a record id was used for other content',
  ),
  UNACCEPTABLE_CREDENTIAL: facts(
    93,
    false,
    'INVALID_ARGUMENT',
    'the name of a user or the hash of its password is invalid',
  ),
  TRANSACTIONAL_ID_NOT_FOUND: facts(105, false, 'NOT_FOUND', 'the transactional id does not exist'),
  TRANSACTION_ABORTABLE: facts(120, false, 'ABORTED', 'the transaction cannot be committed'),
  INVALID_RECORD_STATE: facts(
    121,
    false,
    'FAILED_PRECONDITION',
    'the member does not hold the record',
  ),
  SHARE_SESSION_NOT_FOUND: facts(
    122,
    true,
    'NOT_FOUND',
    'the broker does not have this share session',
  ),
  INVALID_SHARE_SESSION_EPOCH: facts(
    123,
    true,
    'ABORTED',
    'the request does not continue its share session',
  ),
  FENCED_STATE_EPOCH: facts(124, false, 'ABORTED', 'the share partition was reset meanwhile'),
  SHARE_SESSION_LIMIT_REACHED: facts(
    133,
    true,
    'RESOURCE_EXHAUSTED',
    'the broker has as many share sessions as allowed',
  ),
  DISK_FULL: facts(
    10_001,
    true,
    'RESOURCE_EXHAUSTED',
    'the disk of the broker is too full for appends',
  ),
  THROTTLED: facts(10_002, true, 'RESOURCE_EXHAUSTED', 'the broker is overloaded'),
  SHUTTING_DOWN: facts(10_003, true, 'UNAVAILABLE', 'the broker is shutting down'),
  OLDER_DATA_DIRECTORY: facts(
    10_004,
    false,
    'FAILED_PRECONDITION',
    'the data directory is an older copy: a newer one was already in use',
  ),
  LOG_TRUNCATED: facts(
    10_005,
    false,
    'DATA_LOSS',
    'records that were already read are no longer in the log',
  ),
  BROKER_DECOMMISSIONED: facts(
    10_006,
    false,
    'FAILED_PRECONDITION',
    'the data directory belongs to a broker that was decommissioned',
  ),
  LOGIN_UNAVAILABLE: facts(
    10_007,
    true,
    'UNAVAILABLE',
    'the broker cannot check the login or the rights now',
  ),
  ARCHIVE_UNAVAILABLE: facts(
    10_008,
    false,
    'FAILED_PRECONDITION',
    'the object store has failed, or a restore point cannot be made or read',
  ),
  INVALID_SCHEMA: facts(
    10_009,
    false,
    'INVALID_ARGUMENT',
    'the schema cannot be parsed, or is above a limit',
  ),
  INCOMPATIBLE_SCHEMA: facts(
    10_010,
    false,
    'FAILED_PRECONDITION',
    'the schema does not fit earlier versions of its subject',
  ),
  SUBJECT_AUTHORIZATION_FAILED: facts(
    10_011,
    false,
    'PERMISSION_DENIED',
    'the caller lacks a right on the subject',
  ),
  MIRROR_NOT_FOUND: facts(10_012, false, 'NOT_FOUND', 'the mirror does not exist'),
  MIRROR_SOURCE_FAILED: facts(
    10_013,
    false,
    'FAILED_PRECONDITION',
    'the source of a mirror cannot be reached, or refuses',
  ),
};

const BY_NUMBER: ReadonlyMap<number, ErrorCode> = new Map(
  Object.entries(ERROR_CODE_TABLE).map(([code, { number }]) => [number, code as ErrorCode]),
);

/** The code for a number from the wire; UNKNOWN_SERVER_ERROR if the number is unknown. */
export const errorCodeFromWireNumber = (number: number): ErrorCode =>
  BY_NUMBER.get(number) ?? 'UNKNOWN_SERVER_ERROR';

/**
 * An operational failure that users may see. The message says what happened, to what, and what to
 * do.
 */
export class ApiError extends Error {
  override readonly name = 'ApiError';
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }

  get retriable(): boolean {
    return ERROR_CODE_TABLE[this.code].retriable;
  }
}

/** Returns a message for any thrown value, even one that is not an Error or cannot be converted to a string. */
export function errorMessageOf(thrown: unknown): string {
  try {
    // Node.js throws an AggregateError without a message if it cannot connect to any IP of a host.
    if (thrown instanceof AggregateError && thrown.message === '')
      return thrown.errors.map(errorMessageOf).join('; ');
    const hasMessage = typeof thrown === 'object' && thrown !== null && 'message' in thrown;
    const message: unknown = hasMessage ? thrown.message : thrown;
    const text = String(message);
    return text === '[object Object]' ? JSON.stringify(message) : text;
  } catch {
    return Object.prototype.toString.call(thrown);
  }
}

/** For `catch`: turns an `ApiError` into undefined, and throws anything else again. */
export function ignoreApiError(error: unknown): undefined {
  if (!(error instanceof ApiError)) throw error;
  return undefined;
}

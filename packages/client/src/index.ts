/** The public API of the SDK. */
export { Relevo } from './relevo.ts';
export type { DefaultInput, RelevoOptions } from './relevo.ts';
export type { ClientLogger } from './client-logger.ts';
export type { ConnectionStatus, StatusListener } from '@relevo/client-connection/connection-status';
export type { AcknowledgementTimes, ClientMetrics } from './figures.ts';
export type { StallCause } from '@relevo/base/stall-causes';
export type { ReaderProblem, ReaderReport } from '@relevo/domain/reader-report';
export type { Health, HealthOptions, HealthProblem, PartHealth } from './health/health.ts';
export type { MetricsRegistry } from './metric-family.ts';
export type { Isolation } from './isolation.ts';
export { stringHeaders } from './headers.ts';
export { tickOf } from './schedules.ts';
export { ClientError, OWN_ERRORS, RelevoError } from '@relevo/client-connection/errors';
export type {
  ClientErrorCode,
  RelevoErrorCode,
  OwnErrorCode,
} from '@relevo/client-connection/errors';
export * as serializers from './serializers.ts';
export type { Serializer } from './serializers.ts';
export type { Producer } from './producer/producer.ts';
export type {
  Delivery,
  HeaderValue,
  Partitioner,
  ProducerOptions,
  ProducerRecord,
  Receipt,
  RecordHeaders,
} from './producer/producer-options.ts';
export type { Transaction, TransactionOptions } from './transactions/transaction-options.ts';
export type {
  DescribedProducer,
  DescribedTransaction,
  HangingAbort,
  HangingQuery,
  ListedTransaction,
  ListedTransactions,
  ProducersQuery,
  TransactionAdmin,
  TransactionState,
  TransactionsQuery,
} from './transactions/transaction-admin.ts';
export type { Processor } from './processor/processor.ts';
export type {
  ProcessorContext,
  ProcessorRunOptions,
  ProcessorSetup,
} from './processor/processor-options.ts';
export type { Consumer, PartitionOffset, RecordStream } from './consumer/consumer.ts';
export type { InvalidRecord, InvalidRecordPolicy } from './consumer/invalid-records.ts';
export type {
  ConsumedRecord,
  ConsumerOptions,
  DefaultData,
  Stall,
  PartitionStart,
  ReadingOptions,
  StartPosition,
} from './consumer/consumer-options.ts';
export type { GroupConsumer, GroupMemberIdentity } from './group/group-consumer.ts';
export type { AssignedPartition } from './group/ownership.ts';
export type {
  AssignmentChange,
  AssignmentLoss,
  GroupConsumerOptions,
} from './group/group-options.ts';
export type { GroupOffset } from './group/offsets.ts';
export type { BatchRunOptions, RecordRunOptions, RunOptions } from './group/run-options.ts';
export type { HandlerContext, HandlingOptions, RetryOptions } from './handlers/handling-options.ts';
export { UnrecoverableError } from './handlers/unrecoverable-error.ts';
export type { Gap, TopicPartition, Truncation } from '@relevo/client-connection/topic-partition';
export type { Admin } from './admin.ts';
export type {
  CreatedTopic,
  DeletedRecords,
  DeletedTopic,
  RestoredTopic,
  DescribedCluster,
  DescribedPartition,
  DescribedTopic,
  ElectionOutcome,
  ListedOffset,
  ListedTopic,
} from './admin-results.ts';
export type {
  DescribedGroup,
  DescribedGroupPartition,
  DescribedMember,
  BlockingTransaction,
  GroupStall,
  ListedGroup,
  ListedGroups,
  Rebalance,
  ResetOffset,
} from './groups-admin.ts';
export type {
  ExactOffset,
  GroupsQuery,
  MemberRemoval,
  OffsetDeletion,
  GroupOffsetReset,
  OffsetReset,
  ResetPosition,
  TopicPartitions,
} from './groups-admin-options.ts';
export type { Queue } from './queue/queue.ts';
export type { Job, JobData, ReleaseOptions } from './queue/job.ts';
export type {
  JobRunOptions,
  NewQueue,
  QueueOptions,
  QueueRunOptions,
  QueueSettings,
  ResultRunOptions,
} from './queue/queue-options.ts';
export type { QueuesAdmin } from './queue/queues-admin.ts';
export type {
  DescribedQueue,
  DescribedQueuePartition,
  DescribedQueueSetting,
  DescribedWorker,
  FailedJobs,
  FailedJobsQuery,
  JobCancellation,
  JobName,
  JobReceipt,
  JobState,
  JobStatus,
  JobWait,
  PeekedJob,
  QueueChange,
  QueuePeek,
  QueueRedrive,
  QueueStall,
  RedrivenJobs,
  ResultLookup,
  ResultStatus,
  ResultWait,
  RetriedJob,
} from './queue/queues-admin-types.ts';
export type { BrokersAdmin, DecommissionOptions, StopCheck } from './brokers-admin.ts';
export type {
  ListedMoves,
  MovePlan,
  MoveTarget,
  MovesAdmin,
  MovesCancellation,
  MovesQuery,
  MovesWait,
  NewMoves,
  PlannedMove,
  ProgressOptions,
  RebalanceOptions,
  ReplicationFactorChange,
  RunningMove,
} from './moves-admin.ts';
export type {
  BrokerSetting,
  BrokerSettingsChange,
  BrokerSettingsQuery,
} from './broker-settings.ts';
export type { LogDir, LogSize } from './log-dirs.ts';
export type { ReceiptCheck, ReceiptVerdict, ReplicaCopy } from './receipts/verdict.ts';
export type { VerifiableReceipt } from './receipts/verify-receipts.ts';
export type {
  AdminCallOptions,
  ConfigChange,
  ElectionRequest,
  LogDirsQuery,
  NewTopic,
  OffsetsQuery,
  RecordsDeletion,
  TopicDeletionOptions,
  TopicPurgeOptions,
  TopicRestoreOptions,
  TopicConfig,
} from './admin-options.ts';
export type { AuditEvent } from '@relevo/domain/audit-event';
export type { Acl, DeadLetterRight, Right } from '@relevo/base/rights';
export type { SaslOptions, SecurityOptions } from './security/connection-options.ts';
export type {
  Grant,
  Quota,
  RightsAnswer,
  RightsQuestion,
  RoleMember,
  SecurityAdmin,
} from './security/security-admin.ts';
export type { AuditQuery } from './security/audit-log.ts';
export type { Suggestions } from './security/suggestions.ts';
export type { NeededRight, RightPattern, Tasks } from './security/tasks.ts';
export type { MqttClient, MqttClientDetails, MqttClientList } from '@relevo/domain/mqtt-clients';
export type {
  ArchiveResetOptions,
  ArchiveStatus,
  BackupsAdmin,
  ClusterFolder,
  ClusterRestoreOptions,
  FolderKeepOptions,
  FolderReleaseOptions,
  KeptFolder,
  ListedPoints,
  PointCheck,
  PointCheckOptions,
  PointCreationOptions,
  PointRestoreOptions,
  PointTopicOptions,
  ReleasedFolder,
  RemoteOnlyRecords,
  RestoredCluster,
  RestoredPointTopic,
  RestorePoint,
  RestoreProgress,
  TopicPoints,
  TopicRestorePlan,
} from './backups-admin.ts';
export type { MirrorDefinition, MirrorsAdmin } from './mirrors-admin.ts';
export type {
  MirroredTopicStatus,
  MirrorPlan,
  MirrorStatus,
  VerifiedPartition,
} from '@relevo/rpc/gen/client/mirrors';
export type { Schedule } from '@relevo/domain/schedules';
export type { ScheduleOptions, SchedulesAdmin } from './schedules.ts';
export type { MqttAdmin, MqttClientsQuery } from './mqtt-admin.ts';
export type { SchemaType } from '@relevo/schema/schema';
export type {
  NewSchema,
  RegisteredSchema,
  SchemaCheck,
  SchemaDeletion,
  SchemaQuery,
  SchemaReference,
  SchemasAdmin,
  SchemaViolations,
  SubjectChange,
  SubjectSettings,
  SubjectsQuery,
  SubjectSummary,
  SubjectVersion,
} from './schemas/schemas-admin.ts';
export type { TypedSchema } from '@relevo/schema/typed-schema';
export { defineTopic } from './schemas/topic.ts';
export type {
  DataFormat,
  Topic,
  TopicKey,
  TopicOptions,
  TopicPart,
  TopicRecord,
  TopicValue,
} from './schemas/topic.ts';
export type {
  NewTypedTopic,
  TypedConsumerOptions,
  TypedGroupOptions,
  TypedProcessorSetup,
  TypedQueueOptions,
} from './schemas/typed-options.ts';
export type {
  JobOf,
  RecordOf,
  TopicsConsumer,
  TopicsGroupConsumer,
  TopicsHandler,
  TopicsQueue,
} from './schemas/several-topics.ts';
export type { UnsentRecords } from './producer/producer-options.ts';
export type { CloseOptions, CloseReport } from './client-shutdown.ts';

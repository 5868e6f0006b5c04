/**
 * `@relevo/client/internal`: non-public exports for Relevo's own packages. They may change in any
 * release, so the streams and connector packages require the exact same version of the SDK.
 */
export { loggerWithFields } from './client-logger.ts';
export type { ClientPorts } from '@relevo/client-connection/client-ports';
export { deadLetterHeaders } from './consumer/dead-letters.ts';
export type { DeadLetter } from './consumer/dead-letters.ts';
export { toRelevoError } from '@relevo/client-connection/errors';
export { Fifo } from '@relevo/base/fifo';
export { retrySettings } from './group/run-options.ts';
export { StackDeduplicator } from './handlers/error-stacks.ts';
export { isSkipRetriesError } from './handlers/unrecoverable-error.ts';
export { withClusterWaitProblem } from './health/activity.ts';
export type { OperationStall } from './health/activity.ts';
export { TransactionCommitStallTracker } from './health/transaction-commit-stall-tracker.ts';
export { reportedHealthOf } from './health/client-health-evaluator.ts';
export type { RawClientHealth } from './health/health.ts';
export { errorClassAndCodeText, tagErrorWithHealthProblem } from './health/failures.ts';
export {
  HangingCallTracker,
  SLOW_CALL_MS,
  recordLocationText,
  slowCallProblem,
  addUnfinishedWorkToActivity,
} from './health/hanging-call-tracker.ts';
export { registerHealthActivity } from './health/reporting.ts';
export { createMetricsRegistrar } from './metric-family.ts';
export type { RegisterMetrics } from './metric-family.ts';
export {
  checkFunction,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  unknownOptionError,
  checkedInteger,
} from '@relevo/client-connection/options';
export type { OptionNames } from '@relevo/client-connection/options';
export { transactionalMemberFactoryOf } from './processor/member-factory.ts';
export type { OwnedPartition, CommittableOffset } from './processor/owned-partition.ts';
export type { TransactionalMember } from './processor/transactional-member.ts';
export { partitionForKey } from './producer/partitioner.ts';
export {
  RecordPreparer,
  checkedRecordSize,
  encodeRecordWithPlaceholderSchemaIds,
  headerInputs,
  estimateRecordSize,
} from './producer/prepared-record.ts';
export type { PreparedRecord } from './producer/prepared-record.ts';
export { keyOrValueDecoder, withoutSchemaIdHeaders } from './schemas/decoding.ts';
export { appliedSchemaTransformsOf } from './schemas/forwarding.ts';
export type { ValuesBeforeAndAfterTransform } from './schemas/forwarding.ts';
export {
  copySchemaTransformOrigin,
  recordSchemaTransformOrigin,
  schemaTransformOriginOf,
} from '@relevo/schema/json/parse-origins';
export {
  firstKeySchemaMetadata,
  hasAmbiguousKeyEncoding,
  withCanonicalKey,
} from './schemas/keys.ts';
export { bigintAsJsonNumber, isPlainObject, jsonNumber, readJson, writeJson } from './json.ts';
export { isSchemaPending } from './schemas/registry.ts';
export type { SchemaRegistryClient } from './schemas/registry.ts';
export { isTopicDefinition } from './schemas/topic.ts';
export type { ConnectionSecurity } from './security/connection-options.ts';
export { createAuthorizationHeaderFactory } from './security/login.ts';
export type { AuthorizationHeaderFactory } from './security/login.ts';
export { readTopology } from './stored-topology.ts';
export { loadTracing } from './tracing/load-tracing.ts';
export type { RecordSpan, TracedRecord, Tracing } from './tracing/tracing.ts';
export { TRANSACTION_STATES } from './transactions/transaction-admin.ts';
export { ioPortsOfClient, retryUntilAvailable } from './until-available.ts';
export { onAbort } from '@relevo/client-connection/waiting';

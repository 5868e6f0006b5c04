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
export { isUnrecoverable } from './handlers/unrecoverable-error.ts';
export { withClusterWait } from './health/activity.ts';
export type { Wait } from './health/activity.ts';
export { CommitWait } from './health/commit-wait.ts';
export { partHealthOf } from './health/health-check.ts';
export type { Activity } from './health/health.ts';
export { errorKind, withHealthProblem } from './health/failures.ts';
export {
  PendingCalls,
  SLOW_CALL_MS,
  recordLocationText,
  slowCallProblem,
  withUnfinishedWork,
} from './health/pending-calls.ts';
export { registerActivity } from './health/reporting.ts';
export { metricFamily } from './metric-family.ts';
export type { RegisterMetrics } from './metric-family.ts';
export {
  checkFunction,
  checkMethods,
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
export { memberFactoryOf } from './processor/member-factory.ts';
export type { OwnedPartition, CommittableOffset } from './processor/owned-partition.ts';
export type { TransactionalMember } from './processor/transactional-member.ts';
export { partitionForKey } from './producer/partitioner.ts';
export {
  RecordPreparer,
  checkedRecordSize,
  encodeRecord,
  headerInputs,
  estimateRecordSize,
} from './producer/prepared-record.ts';
export type { PreparedRecord } from './producer/prepared-record.ts';
export { keyOrValueDecoder, withoutSchemaIdHeaders } from './schemas/decoding.ts';
export { appliedTransformsOf } from './schemas/forwarding.ts';
export type { SchemaTransformReadings } from './schemas/forwarding.ts';
export {
  copyParseOrigin,
  memberOf,
  noteParseOrigin,
  parseOriginOf,
} from '@relevo/schema/json/parse-origins';
export type { ParseOrigin } from '@relevo/schema/json/parse-origins';
export {
  firstKeySchemaMetadata,
  hasAmbiguousKeyEncoding,
  withCanonicalKey,
} from './schemas/keys.ts';
export { emitWarning } from './schemas/warnings.ts';
export { isSchemaPending } from './schemas/registry.ts';
export type { SchemaRegistryClient } from './schemas/registry.ts';
export { isTopic } from './schemas/topic.ts';
export type { ConnectionSecurity } from './security/connection-options.ts';
export { createLogin } from './security/login.ts';
export type { Login } from './security/login.ts';
export { readTopology } from './stored-topology.ts';
export { loadTracing } from './tracing/load-tracing.ts';
export type { RecordSpan, TracedRecord, Tracing } from './tracing/tracing.ts';
export { TRANSACTION_STATES } from './transactions/transaction-admin.ts';
export { clientPortsOf, retryUntilAvailable } from './until-available.ts';
export { deferred, onAbort } from '@relevo/client-connection/waiting';

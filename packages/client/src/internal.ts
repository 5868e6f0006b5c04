/**
 * `@relevo/client/internal`: non-public exports for Relevo's own packages. They may change in any
 * release, so the streams and connector packages require the exact same version of the SDK.
 */
export { loggerWith } from './client-logger.ts';
export type { ClientPorts } from '@relevo/client-connection/client-ports';
export { deadLetterHeaders } from './consumer/dead-letters.ts';
export type { DeadLetter } from './consumer/dead-letters.ts';
export { callError } from '@relevo/client-connection/errors';
export { Fifo } from '@relevo/base/fifo';
export { retrySettings } from './group/run-options.ts';
export { ErrorStacks } from './handlers/error-stacks.ts';
export { isUnrecoverable } from './handlers/unrecoverable-error.ts';
export { withWait } from './health/activity.ts';
export type { Wait } from './health/activity.ts';
export { CommitWait } from './health/commit-wait.ts';
export { partOf } from './health/health-check.ts';
export type { Activity } from './health/health.ts';
export { errorKind, withProblem } from './health/failures.ts';
export { PendingCalls, SLOW_MS, placeText, slowCall, withWork } from './health/pending-calls.ts';
export { reportActivity } from './health/reporting.ts';
export { metricFamily } from './metric-family.ts';
export type { Register } from './metric-family.ts';
export {
  checkFunction,
  checkMethods,
  checkNames,
  flag,
  invalid,
  list,
  oneOf,
  text,
  unknownName,
  wholeWithin,
} from '@relevo/client-connection/options';
export type { NamesOf } from '@relevo/client-connection/options';
export { memberFactoryOf } from './processor/member-factory.ts';
export type { OwnedPartition, Progress } from './processor/owned-partition.ts';
export type { TransactionalMember } from './processor/transactional-member.ts';
export { keyedPartition } from './producer/partitioner.ts';
export {
  RecordPreparer,
  checkedRecord,
  encodeRecord,
  headerInputs,
  roughSize,
} from './producer/prepared-record.ts';
export type { PreparedRecord } from './producer/prepared-record.ts';
export { partDecoder, withoutIds } from './schemas/decoding.ts';
export { readingsOf } from './schemas/forwarding.ts';
export type { Readings } from './schemas/forwarding.ts';
export { copyReading, memberOf, noteReading, readingOf } from '@relevo/schema/json/readings';
export type { Reading } from '@relevo/schema/json/readings';
export { firstKeyMetadata, hasKeyForms, withNewTopicKey } from './schemas/keys.ts';
export { emitWarning } from './schemas/warnings.ts';
export { isSchemaPending } from './schemas/registry.ts';
export type { Registry } from './schemas/registry.ts';
export { isTopic } from './schemas/topic.ts';
export type { ConnectionSecurity } from './security/connection-options.ts';
export { loginWith } from './security/login.ts';
export type { Login } from './security/login.ts';
export { readTopology } from './stored-topology.ts';
export { loadTracing } from './tracing/load-tracing.ts';
export type { RecordSpan, TracedRecord, Tracing } from './tracing/tracing.ts';
export { TRANSACTION_STATES } from './transactions/transaction-admin.ts';
export { portsOf, untilAvailable } from './until-available.ts';
export { deferred, onAbort } from '@relevo/client-connection/waiting';

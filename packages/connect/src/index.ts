/** The public API of the connectors. */
export { checkPipeline } from './check.ts';
export type { Checked } from './check.ts';
export type {
  CheckWarning,
  Connector,
  ConnectorContext,
  ConnectorFactory,
  DeliveredRange,
  Headers,
  Sink,
  SinkPartition,
  SinkRecord,
  SinkVerification,
  SinkWriter,
  Source,
  SourceBatch,
  SourceRecord,
  SourceTopics,
  SourceVerification,
  Verification,
} from './connector.ts';
export { FatalError, RefusedError } from './errors.ts';
export { createPipeline, loadPipelines } from './load.ts';
export { pipelineTemplate } from './pipeline/kinds.ts';
export type { Pipeline, PipelineOptions } from './pipeline/pipeline.ts';
export type { PipelineRecord, Transform } from './pipeline/user-code.ts';
export { resetPipeline } from './reset.ts';
export { describePipeline } from './status.ts';
export { verifyPipeline } from './verify.ts';
export type { Verdict } from './verify.ts';
export { runPipeline, runsOn } from './worker/worker.ts';
export type { RunOptions } from './worker/worker.ts';
export type { PipelineStatus, TaskStatus } from '@relevo/domain/pipeline-status';

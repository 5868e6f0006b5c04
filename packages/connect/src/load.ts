/** Loads pipelines, and makes this package's API available to the user's connectors and transforms. */
import { resolve } from 'node:path';
import { checkPipeline } from './check.ts';
import { FatalError, RefusedError } from './errors.ts';
import { pipelineTemplate } from './pipeline/kinds.ts';
import { readPipelineFile } from './pipeline/pipeline-file.ts';
import { buildPipeline } from './pipeline/pipeline.ts';
import type { Pipeline, PipelineOptions } from './pipeline/pipeline.ts';
import { resetPipeline } from './reset.ts';
import { describePipeline } from './status.ts';
import { verifyPipeline } from './verify.ts';
import { runPipeline, runsOn } from './worker/worker.ts';

/** Creates a pipeline from one document of a pipeline file in `directory`. Throws a FatalError. */
export function createPipeline(
  document: unknown,
  directory: string,
  options: PipelineOptions = {},
): Promise<Pipeline> {
  return buildPipeline(document, { directory }, options, API);
}

/** Loads and validates the pipelines of a YAML file, without connecting. Rejects with a FatalError. */
export function loadPipelines(path: string, options: PipelineOptions = {}): Promise<Pipeline[]> {
  return readPipelineFile(path, (document, directory) =>
    buildPipeline(document, { directory, file: resolve(path) }, options, API),
  );
}

/** The values that `index.ts` exports, for the user's own connectors and transforms. */
const API = {
  FatalError,
  RefusedError,
  checkPipeline,
  describePipeline,
  pipelineTemplate,
  resetPipeline,
  runPipeline,
  runsOn,
  verifyPipeline,
  createPipeline,
  loadPipelines,
};

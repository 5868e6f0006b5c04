/** Collects a pipeline's targets from its topics and its connector. */
import type { Pipeline } from '../pipeline/pipeline.ts';
import { isTargetIdentifiedByName, namedPipelineTargets } from './targets.ts';
import type { PipelineTarget, ConnectorWithTargets } from './targets.ts';

/** Undefined for a custom connector, which may have members of the same names for its own purposes. */
export const builtInTargetsOf = ({ kind, connector }: Pipeline): ConnectorWithTargets | undefined =>
  !kind.includes('.') && hasTargets(connector) ? connector : undefined;

const hasTargets = (connector: object): connector is ConnectorWithTargets => 'targets' in connector;

export const pipelineDatabaseOf = (pipeline: Pipeline): ConnectorWithTargets['database'] =>
  builtInTargetsOf(pipeline)?.database;

export function pipelineTargetsOf(pipeline: Pipeline): PipelineTarget[] {
  const { name, settingDigests = [] } = pipeline;
  const own =
    builtInTargetsOf(pipeline)?.targets ??
    namedPipelineTargets(
      pipeline.direction === 'sink' ? 'writes' : 'reads',
      'setting',
      settingDigests,
    );
  if (pipeline.direction === 'sink')
    return [...namedPipelineTargets('reads', 'topic', pipeline.topics), ...own];
  const hasTopicPerTable = own.every(isTargetIdentifiedByName);
  const { topic = hasTopicPerTable ? `${name}.*` : name } = pipeline;
  return [...own, ...namedPipelineTargets('writes', 'topic', [topic])];
}

/** Collects a pipeline's targets from its topics and its connector. */
import type { Pipeline } from '../pipeline/pipeline.ts';
import { isResourceIdentifiedByName, pipelineResourcesOf } from './targets.ts';
import type { PipelineResource, ConnectorWithResources } from './targets.ts';

/** Undefined for a custom connector, which may have members of the same names for its own purposes. */
export const builtInConnectorWithTargetsOf = ({
  kind,
  connector,
}: Pipeline): ConnectorWithResources | undefined =>
  !kind.includes('.') && hasTargets(connector) ? connector : undefined;

const hasTargets = (connector: object): connector is ConnectorWithResources =>
  'targets' in connector;

export const pipelineDatabaseOf = (pipeline: Pipeline): ConnectorWithResources['database'] =>
  builtInConnectorWithTargetsOf(pipeline)?.database;

export function pipelineTargetsOf(pipeline: Pipeline): PipelineResource[] {
  const { name, settingDigests = [] } = pipeline;
  const own =
    builtInConnectorWithTargetsOf(pipeline)?.targets ??
    pipelineResourcesOf(
      pipeline.direction === 'sink' ? 'writes' : 'reads',
      'setting',
      settingDigests,
    );
  if (pipeline.direction === 'sink')
    return [...pipelineResourcesOf('reads', 'topic', pipeline.topics), ...own];
  const hasTopicPerTable = own.every(isResourceIdentifiedByName);
  const { topic = hasTopicPerTable ? `${name}.*` : name } = pipeline;
  return [...own, ...pipelineResourcesOf('writes', 'topic', [topic])];
}

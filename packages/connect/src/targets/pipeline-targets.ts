/** Collects a pipeline's targets from its topics and its connector. */
import type { Pipeline } from '../pipeline/pipeline.ts';
import { isExactTarget, namedTargets } from './targets.ts';
import type { Target, ConnectorWithTargets } from './targets.ts';

/** Undefined for a custom connector, which may have members of the same names for its own purposes. */
export const builtInTargetsOf = ({ kind, connector }: Pipeline): ConnectorWithTargets | undefined =>
  !kind.includes('.') && hasTargets(connector) ? connector : undefined;

const hasTargets = (connector: object): connector is ConnectorWithTargets => 'targets' in connector;

export const databaseOf = (pipeline: Pipeline): ConnectorWithTargets['database'] =>
  builtInTargetsOf(pipeline)?.database;

export function targetsOf(pipeline: Pipeline): Target[] {
  const { name, settingDigests = [] } = pipeline;
  const own =
    builtInTargetsOf(pipeline)?.targets ??
    namedTargets(pipeline.direction === 'sink' ? 'writes' : 'reads', 'setting', settingDigests);
  if (pipeline.direction === 'sink')
    return [...namedTargets('reads', 'topic', pipeline.topics), ...own];
  const hasTopicPerTable = own.every(isExactTarget);
  const { topic = hasTopicPerTable ? `${name}.*` : name } = pipeline;
  return [...own, ...namedTargets('writes', 'topic', [topic])];
}

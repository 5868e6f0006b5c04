/** Collects a pipeline's targets from its topics and its connector. */
import type { Pipeline } from '../pipeline/pipeline.ts';
import { isExact, named } from './targets.ts';
import type { Target, Targeted } from './targets.ts';

/** Undefined for a custom connector, which may have members of the same names for its own purposes. */
export const targetedOf = ({ kind, connector }: Pipeline): Targeted | undefined =>
  !kind.includes('.') && hasTargets(connector) ? connector : undefined;

const hasTargets = (connector: object): connector is Targeted => 'targets' in connector;

export const databaseOf = (pipeline: Pipeline): Targeted['database'] =>
  targetedOf(pipeline)?.database;

export function targetsOf(pipeline: Pipeline): Target[] {
  const { name, settingDigests = [] } = pipeline;
  const own =
    targetedOf(pipeline)?.targets ??
    named(pipeline.direction === 'sink' ? 'writes' : 'reads', 'setting', settingDigests);
  if (pipeline.direction === 'sink') return [...named('reads', 'topic', pipeline.topics), ...own];
  const hasTopicPerTable = own.every(isExact);
  const { topic = hasTopicPerTable ? `${name}.*` : name } = pipeline;
  return [...own, ...named('writes', 'topic', [topic])];
}

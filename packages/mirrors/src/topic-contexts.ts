/**
 * Decides whether a mirrored topic gets the schema context that it has at the source. Whoever uses a
 * topic may read `TOPIC-key` and `TOPIC-value` in its context, so it must not be another team's.
 */
import type { ClusterImage } from '@relevo/controller/image';
import { forbiddenSchemaContexts, schemaContextOfTopic } from '@relevo/controller/schemas/contexts';
import { hasSubject } from '@relevo/controller/schemas/lookups';
import { SCHEMA_CONTEXT_SETTING, parseSchemaContextSetting } from '@relevo/domain/schema-contexts';
import type { LocalAcls } from './broker-services.ts';
import { formatMessageWithNames } from './copy-support.ts';
import type { MirrorLink } from './mirror-link.ts';
import { findResourcesNotOwnedByMirror } from './local-resources.ts';
import { readSourceTopicSettings } from './source-topics.ts';
import type { SourceTopicSettings } from './source-topics.ts';
import type { SourceTopic } from './source/source.ts';

export interface MirroredSchemaContextDeps {
  readonly image: () => ClusterImage;
  readonly acls: LocalAcls;
}

/** Reads the topics' settings at the source, and leaves out the contexts of other teams. */
export async function readMirrorableSourceTopicSettings(
  { image, acls }: MirroredSchemaContextDeps,
  link: MirrorLink,
  topics: readonly SourceTopic[],
): Promise<(topic: string) => SourceTopicSettings> {
  const settings = await readSourceTopicSettings(link.source, topics);
  if (!acls.isEnforced()) return settings;
  const { ownsSubject } = await findResourcesNotOwnedByMirror(
    image(),
    link,
    topics.map(({ name }) => name),
  );
  const isMirrored = (subject: string): boolean =>
    hasSubject(image(), subject) && !ownsSubject(subject);
  return (topic) => {
    const theirs = settings(topic);
    const config = new Map(theirs.config);
    const context = parseSchemaContextSetting(config.get(SCHEMA_CONTEXT_SETTING));
    if (!context || context === schemaContextOfTopic(image(), topic)) return theirs;
    if (!forbiddenSchemaContexts(image(), topic, isMirrored).has(context)) return theirs;
    config.delete(SCHEMA_CONTEXT_SETTING);
    return { ...theirs, config, lacksContext: true };
  };
}

/** Returns a warning that names the topics whose schema context is not copied. */
export async function schemaContextWarnings(
  deps: MirroredSchemaContextDeps,
  link: MirrorLink,
  topics: readonly SourceTopic[],
): Promise<string[]> {
  if (!deps.acls.isEnforced()) return [];
  const settings = await readMirrorableSourceTopicSettings(deps, link, topics);
  return formatMessageWithNames(
    `these topics do not get the source's schema context while it belongs to this cluster's own subjects; if they may use it, set ${SCHEMA_CONTEXT_SETTING} here`,
    topics.flatMap(({ name, error }) =>
      error === 'NONE' && settings(name).lacksContext ? name : [],
    ),
  );
}

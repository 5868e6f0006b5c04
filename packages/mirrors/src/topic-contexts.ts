/**
 * Decides whether a mirrored topic gets the schema context that it has at the source. Whoever uses a
 * topic may read `TOPIC-key` and `TOPIC-value` in its context, so it must not be another team's.
 */
import type { ClusterImage } from '@relevo/controller/image';
import { closedContexts, contextOfTopic } from '@relevo/controller/schemas/contexts';
import { hasSubject } from '@relevo/controller/schemas/lookups';
import { CONTEXT_SETTING, contextSetTo } from '@relevo/domain/schema-contexts';
import type { LocalAcls } from './broker-services.ts';
import { finding } from './copy-support.ts';
import type { Link } from './link.ts';
import { otherTeams } from './living-here.ts';
import { settingsOf } from './source-topics.ts';
import type { SourceSettings } from './source-topics.ts';
import type { SourceTopic } from './source/source.ts';

export interface TopicContextsDeps {
  readonly image: () => ClusterImage;
  readonly acls: LocalAcls;
}

/** Reads the topics' settings at the source, and leaves out the contexts of other teams. */
export async function settingsForCopies(
  { image, acls }: TopicContextsDeps,
  link: Link,
  topics: readonly SourceTopic[],
): Promise<(topic: string) => SourceSettings> {
  const settings = await settingsOf(link.source, topics);
  if (!acls.isEnforced()) return settings;
  const { ownsSubject } = await otherTeams(
    image(),
    link,
    topics.map(({ name }) => name),
  );
  const isMirrored = (subject: string): boolean =>
    hasSubject(image(), subject) && !ownsSubject(subject);
  return (topic) => {
    const theirs = settings(topic);
    const config = new Map(theirs.config);
    const context = contextSetTo(config.get(CONTEXT_SETTING));
    if (!context || context === contextOfTopic(image(), topic)) return theirs;
    if (!closedContexts(image(), topic, isMirrored).has(context)) return theirs;
    config.delete(CONTEXT_SETTING);
    return { ...theirs, config, lacksContext: true };
  };
}

/** Returns a warning that names the topics whose schema context is not copied. */
export async function contextWarnings(
  deps: TopicContextsDeps,
  link: Link,
  topics: readonly SourceTopic[],
): Promise<string[]> {
  if (!deps.acls.isEnforced()) return [];
  const settings = await settingsForCopies(deps, link, topics);
  return finding(
    `these topics do not get the source's schema context while it belongs to this cluster's own subjects; if they may use it, set ${CONTEXT_SETTING} here`,
    topics.flatMap(({ name, error }) =>
      error === 'NONE' && settings(name).lacksContext ? name : [],
    ),
  );
}

/**
 * Finds the mirrored topics whose records need schemas that this cluster lacks. A Relevo source
 * lists its subjects. Schemas that are not named after their topic, or that the source does not
 * list, are noticed in a sample of the latest records.
 */
import { ApiError } from '@relevo/base/errors';
import type { ClusterImage } from '@relevo/controller/image';
import type { MirroredTopic } from '@relevo/controller/parts/mirrors';
import { topicOfSubject } from '@relevo/controller/schemas/contexts';
import { schemasByIdOrDigest } from '@relevo/controller/schemas/lookups';
import { schemaContextOfSubject } from '@relevo/domain/schema-contexts';
import { errorMessageWithRetryAdvice } from '@relevo/domain/transient-errors';
import type { MirrorPlan } from '@relevo/rpc/gen/client/mirrors';
import type { SourceRegistry } from '@relevo/rpc/gen/cluster/mirror-source';
import type { SchemaId } from '@relevo/schema/framing';
import { formatMessageWithNames } from './copy-support.ts';
import type { MirrorLink } from './mirror-link.ts';
import { sampledSchemaIds } from './report/samples.ts';
import type { SamplesDeps } from './report/samples.ts';
import { listOwnRegistry, OWN_REGISTRY } from './source-registry.ts';
import { seemsToHaveRegistry } from './source-topics.ts';

type Deps = SamplesDeps & { readonly image: () => ClusterImage };

/** Adds missing schemas to the plan of a promotion or switch: as blockers, or with `withoutSchemas` as warnings. */
export async function withMissingSchemas<Plan extends MirrorPlan>(
  deps: Deps,
  { link, schemas }: { readonly link: MirrorLink; readonly schemas: { next(): Promise<unknown> } },
  plan: Plan,
  withoutSchemas: boolean,
): Promise<Plan> {
  if (plan.blockers.length > 0) return plan;
  const topics = new Set(plan.topics.map(({ name }) => name));
  const listed = await listOwnRegistry(link.source);
  // The last step of a promotion waits for the schemas, while writes are stopped. So fail now if they cannot be copied.
  if (link.registry && listed && versionsOf(deps.image(), listed).some(({ isHere }) => !isHere)) {
    try {
      await schemas.next();
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return { ...plan, blockers: [errorMessageWithRetryAdvice(error)] };
    }
  }
  const missing = await topicsLackingSchemas(deps, link, listed, topics);
  const text = 'consumers here cannot decode these topics, because their schemas are missing';
  if (withoutSchemas)
    return { ...plan, warnings: [...plan.warnings, ...formatMessageWithNames(text, missing)] };
  const advice = `${copyAdvice(link, listed)}, or go on with --without-schemas`;
  return {
    ...plan,
    blockers: formatMessageWithNames(text, missing).map((one) => `${one}; ${advice}`),
  };
}

/** Returns a warning for a mirror's status if the subjects of its topics are not all here. */
export const missingSchemaWarnings = (
  image: ClusterImage,
  link: MirrorLink,
  listed: SourceRegistry,
  entries: readonly MirroredTopic[],
): string[] =>
  formatMessageWithNames(
    'after a failover, the schemas of these topics would be missing',
    topicsLackingSubjects(image, listed, new Set(entries.map(({ name }) => name))),
  ).map((one) => `${one}; ${copyAdvice(link, listed)}`);

async function topicsLackingSchemas(
  deps: Deps,
  link: MirrorLink,
  listed: SourceRegistry | undefined,
  topics: ReadonlySet<string>,
): Promise<string[]> {
  if (listed === undefined) {
    if (link.registry || !(await seemsToHaveRegistry(link.source, topics))) return [];
    return [...(await sampledSchemaIds(deps, link, topics))].flatMap(([topic, ids]) =>
      ids.size > 0 ? topic : [],
    );
  }
  const versions = versionsOf(deps.image(), listed);
  if (!listed.hasHidden && versions.every(({ isHere }) => isHere)) return [];
  const namesOf = (isHere: boolean): Set<SchemaId> =>
    new Set(versions.flatMap((one) => (one.isHere === isHere ? [one.id, one.guid] : [])));
  const [here, absent] = [namesOf(true), namesOf(false)];
  // Binary data can look like a schema id, so an unlisted id counts only if the source may have it.
  const mayBeHidden = (id: SchemaId): boolean =>
    listed.hasHidden && typeof id === 'number' && id > 0 && id <= listed.highestId;
  const isMissing = (id: SchemaId): boolean => !here.has(id) && (absent.has(id) || mayBeHidden(id));
  const sampled = [...(await sampledSchemaIds(deps, link, topics))];
  return [
    ...topicsLackingSubjects(deps.image(), listed, topics),
    ...sampled.flatMap(([topic, ids]) => ([...ids].some(isMissing) ? topic : [])),
  ];
}

const topicsLackingSubjects = (
  image: ClusterImage,
  listed: SourceRegistry,
  topics: ReadonlySet<string>,
): string[] =>
  versionsOf(image, listed)
    .flatMap(({ subject, isHere }) => (isHere ? [] : (topicOfSubject(image, subject) ?? [])))
    .filter((topic) => topics.has(topic));

/** Lists the source's schema versions. `isHere` says that the id means the same schema in this cluster. */
const versionsOf = (
  image: ClusterImage,
  { subjects }: SourceRegistry,
): { subject: string; id: number; guid: string; isHere: boolean }[] =>
  subjects.flatMap(({ name: subject, versions }) =>
    versions.map(({ id, guid }) => {
      const [own] = schemasByIdOrDigest(image, id, schemaContextOfSubject(subject));
      return { subject, id, guid, isHere: own?.guid === guid && own.text !== '' };
    }),
  );

function copyAdvice({ name, registry }: MirrorLink, listed: SourceRegistry | undefined): string {
  if (registry) return "let the mirror's user read their subjects at the source";
  return listed
    ? `copy them with "relevo mirror alter ${name} --registry ${OWN_REGISTRY.url}"`
    : "give the mirror the URL of the source's registry with --registry";
}

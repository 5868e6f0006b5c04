/**
 * Keeps a source's ACLs for groups, transactional ids and schema subjects away from other teams in
 * this cluster. An ACL that would cover their names is replaced by one ACL for each name that the
 * mirror brings. An ACL that is here already stays, because applications may be using it.
 */
import { aclKey, aclCoversResourceName } from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import { validateMetadataRecord } from '@relevo/controller/records';
import { subjectNames } from '@relevo/controller/schemas/lookups';
import type { LocalConsumerGroups } from './broker-services.ts';
import { chunksOf } from './copy-support.ts';
import type { MirrorLink } from './mirror-link.ts';
import { localSubjectsNotFromMirror, subjectsOfTopic, topicsOfGroup } from './local-resources.ts';
import type { LocalResourcesDeps, ResourcesNotOwnedByMirror } from './local-resources.ts';
import {
  aclsCopiedByMirror,
  isWildcardOrPrefixAcl,
  formatMessageListingAcls,
} from './copyable-acls.ts';
import type { CopyableAcls } from './copyable-acls.ts';
import { listSourceGroups } from './source-groups.ts';

const GROUPS_AT_ONCE = 32;
const NARROWED = {
  group:
    "these ACLs would cover groups for this cluster's own topics, so they are copied only for the source's other groups",
  transactionalId:
    "these ACLs are not copied, because they would cover this cluster's own transactional ids; add narrower ones here",
  subject:
    "these ACLs would cover this cluster's own subjects, so they are copied only for the mirrored ones",
};

export interface NarrowedAclsDeps extends LocalResourcesDeps {
  readonly groups: LocalConsumerGroups;
  /** Lists the groups or transactional ids of this cluster. Rejects unless all coordinators answer. */
  readonly namesInUse: (type: 'group' | 'transactionalId') => Promise<string[]>;
}

/** The names of one type of resource: this cluster's own, and those that the mirror brings. */
interface Names {
  readonly own: ReadonlySet<string>;
  readonly mirrored: readonly string[];
}
const NO_NAMES: Names = { own: new Set(), mirrored: [] };

/** Takes the source's ACLs that concern the mirror, and returns those to store here. */
export type AclNarrower = (selected: readonly Acl[]) => CopyableAcls;

/** Looks up the names that the source's ACLs `offered` could cover in this cluster. */
export async function createAclNarrower(
  deps: NarrowedAclsDeps,
  link: MirrorLink,
  others: ResourcesNotOwnedByMirror,
  offered: readonly Acl[],
): Promise<AclNarrower> {
  const ofType = (type: Acl['type']): Acl[] => offered.filter((rule) => rule.type === type);
  const names: Partial<Record<Acl['type'], Names>> = {
    group: await groupNames(deps, link, others, ofType('group')),
    transactionalId: await transactionalIds(deps, others, ofType('transactionalId')),
    subject: subjects(deps, link, others),
  };
  const coversOwn = (rule: Acl): boolean => {
    const { own } = names[rule.type] ?? NO_NAMES;
    return isWildcardOrPrefixAcl(rule)
      ? [...own].some((name) => aclCoversResourceName(rule, name))
      : own.has(rule.name);
  };
  const theirs = new Set(offered.map(aclKey));
  const reserved = others.grants.filter((grant) => !theirs.has(aclKey(grant)));
  const coversReserved = (rule: Acl): boolean =>
    isWildcardOrPrefixAcl(rule) &&
    reserved.some(({ type, name }) => type === rule.type && aclCoversResourceName(rule, name));
  return (selected) => {
    const isHere = (rule: Acl): boolean => deps.image().acls.has(aclKey(rule));
    const crossing = selected.filter(
      (rule) => rule.type in NARROWED && (coversOwn(rule) || coversReserved(rule)),
    );
    const wide = new Set(crossing.filter((rule) => !isHere(rule)));
    const whole = selected.filter((rule) => !wide.has(rule));
    const narrow = (rule: Acl): Acl[] =>
      (names[rule.type] ?? NO_NAMES).mirrored
        // An ACL for a group that is called "*" would be the wildcard again.
        .filter((name) => name !== '*' && aclCoversResourceName(rule, name))
        .map((name) => ({ ...rule, name, prefixed: false }))
        .filter((one) => !validateMetadataRecord({ ...one, kind: 'accessRule', removed: false }))
        .filter((one) => isHere(one) || !coversOwn(one))
        .concat(narrowedDenyAcls(rule, whole));
    return {
      rules: [...whole, ...[...wide].flatMap(narrow)],
      warnings: [
        ...Object.entries(NARROWED).flatMap(([type, text]) =>
          formatMessageListingAcls(
            text,
            [...wide].filter((rule) => rule.type === type),
          ),
        ),
        ...formatMessageListingAcls(
          "these ACLs were copied earlier, and now also cover this cluster's own names; narrow them at the source",
          crossing.filter((rule) => deps.image().acls.get(aclKey(rule))?.mirror === link.name),
        ),
      ],
    };
  };
}

/**
 * For a DENY that is too wide to copy, returns the narrowest ones that still override the ALLOWs
 * among `copied`. Returns nothing for an ALLOW.
 */
export function narrowedDenyAcls(rule: Acl, copied: readonly Acl[]): Acl[] {
  const isOneUser = ({ principal }: Acl): boolean => /^User:(?!\*$)/.test(principal);
  return (rule.deny ? copied : []).flatMap((grant) => {
    if (grant.deny || grant.type !== rule.type) return [];
    if (grant.principal !== rule.principal && isOneUser(grant) && isOneUser(rule)) return [];
    if (isWildcardOrPrefixAcl(grant) && aclCoversResourceName(grant, rule.name)) return rule;
    const { name, prefixed } = grant;
    return aclCoversResourceName(rule, name) ? { ...rule, name, prefixed } : [];
  });
}

async function groupNames(
  deps: NarrowedAclsDeps,
  link: MirrorLink,
  others: ResourcesNotOwnedByMirror,
  rules: readonly Acl[],
): Promise<Names> {
  if (others.topics.size === 0 || rules.length === 0) return NO_NAMES;
  const inUse = new Set(await deps.namesInUse('group'));
  const covered = [...inUse].filter((group) =>
    rules.some((rule) => aclCoversResourceName(rule, group)),
  );
  const own: string[] = [];
  for (const some of chunksOf(covered, GROUPS_AT_ONCE)) {
    const read = await Promise.all(some.map((group) => topicsOfGroup(deps, group)));
    own.push(...some.filter((_, at) => read[at]?.some((topic) => others.topics.has(topic))));
  }
  const failures: string[] = [];
  const listed = rules.some(isWildcardOrPrefixAcl) ? await listSourceGroups(link, failures) : [];
  // A group keeps its ACLs if it has moved here and expired at the source, or if the source's list
  // of groups is incomplete.
  const earlier = aclsCopiedByMirror(deps.image(), link).flatMap(({ type, name, prefixed }) =>
    type === 'group' && !prefixed && (inUse.has(name) || failures.length > 0) ? name : [],
  );
  return {
    own: new Set(own),
    mirrored: [...new Set([...listed.map(({ group }) => group), ...earlier])],
  };
}

/** Mirrors bring no transactional ids. An id in use here is the source's only if both clusters grant it alike. */
async function transactionalIds(
  { image, namesInUse }: NarrowedAclsDeps,
  others: ResourcesNotOwnedByMirror,
  rules: readonly Acl[],
): Promise<Names> {
  if (others.topics.size === 0 || rules.length === 0) return NO_NAMES;
  const alike = rules.filter(
    (one) => !one.deny && one.name !== '*' && image().acls.has(aclKey(one)),
  );
  const ids = await namesInUse('transactionalId');
  const own = ids.filter((id) => !alike.some((rule) => aclCoversResourceName(rule, id)));
  return { own: new Set(own), mirrored: [] };
}

function subjects(
  { image }: NarrowedAclsDeps,
  link: MirrorLink,
  others: ResourcesNotOwnedByMirror,
): Names {
  const ofTopics = [...others.mirrored].flatMap((topic) => subjectsOfTopic(image(), topic));
  const own = new Set(localSubjectsNotFromMirror(image(), link.name));
  return { own, mirrored: [...subjectNames(image()), ...ofTopics] };
}

/**
 * Copies the ACLs of a mirror's source. Each copied rule names its mirror. A mirror removes its
 * rule when the source has removed it, and never touches other rules.
 */
import { ApiError, errorCodeFromWireNumber } from '@relevo/base/errors';
import { aclKey, aclCoversResourceName } from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import type { ClusterImage } from '@relevo/controller/image';
import { isTopicStillMirrored, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { AclMetadataRecord } from '@relevo/controller/parts/security';
import { KAFKA_ACL_ANY_CODE, aclFromKafkaBinding } from '@relevo/kafka-protocol/acl-bindings';
import {
  DescribeAclsApi,
  DescribeClientQuotasApi,
  DescribeUserScramCredentialsApi,
} from '@relevo/kafka-protocol/gen/apis';
import type { MirrorPrincipalFactory, LocalAcls } from './broker-services.ts';
import { mirrorAuditIdentity, formatMessageWithNames } from './copy-support.ts';
import type { MirrorValidationFindings, MirrorLink } from './mirror-link.ts';
import {
  aclCoversAnyTopic as covers,
  findResourcesNotOwnedByMirror,
  localTopicsNotFromMirror,
} from './local-resources.ts';
import { narrowedDenyAcls, createAclNarrower } from './narrowed-acls.ts';
import type { NarrowedAclsDeps, AclNarrower } from './narrowed-acls.ts';
import {
  aclsCopiedByMirror,
  isWildcardOrPrefixAcl,
  copyableAcls,
  formatMessageListingAcls,
  formatAcl,
} from './copyable-acls.ts';
import type { CopyableAcls } from './copyable-acls.ts';
import { MirrorSourceError } from './source/source.ts';

const RULES_PER_CHANGE = 500;
const USERS_SHOWN_MAX = 200;

export interface AclSyncDeps extends NarrowedAclsDeps {
  readonly acls: LocalAcls;
  readonly callerFor: MirrorPrincipalFactory;
}

interface SourceRules extends CopyableAcls {
  readonly narrow: AclNarrower;
}

export class AclSync {
  readonly #deps: AclSyncDeps;

  constructor(deps: AclSyncDeps) {
    this.#deps = deps;
  }

  async check(link: MirrorLink, topics: ReadonlySet<string>): Promise<MirrorValidationFindings> {
    const { image, acls } = this.#deps;
    const warnings = await usersAndQuotas(link, image());
    const { rules, code } = await tryRules(link);
    if (!link.options.acls) {
      if (rules.length > 0 || !['NONE', 'SECURITY_DISABLED'].includes(code))
        warnings.push('the source may have ACLs: they are copied only with --acls');
      return { warnings, blockers: [] };
    }
    if (code !== 'NONE') return { warnings, blockers: [refusal(code)] };
    if (!acls.isEnforced())
      warnings.push('the copied ACLs have no effect until acl.mode is enforce');
    return { warnings: [...warnings, ...(await this.#report(link, rules, topics))], blockers: [] };
  }

  /** Returns warnings about the source cluster's ACLs that this cluster would lack once mirroring ends. */
  async preview(link: MirrorLink): Promise<string[]> {
    if (!link.options.acls) return [];
    const { rules, code } = await tryRules(link);
    return code === 'NONE' ? this.#report(link, rules) : [refusal(code)];
  }

  async #report(
    link: MirrorLink,
    rules: readonly Acl[],
    planned?: ReadonlySet<string>,
  ): Promise<string[]> {
    const { image, acls } = this.#deps;
    const offer = await this.#copyableSourceRules(link, rules, planned);
    const topics = [...(planned ?? this.#mirroredTopicNames(link))];
    const { changes, warnings, unselected } = plan(image(), acls, link, offer, topics);
    const isOfCluster = ({ type }: Acl): boolean => type === 'cluster';
    return [
      ...warnings,
      ...offer.warnings,
      ...formatMessageListingAcls(
        "these ACLs will also apply to this cluster's own resources with such names",
        changes.filter(isWildcardOrPrefixAcl),
      ),
      ...formatMessageListingAcls('ACLs on the cluster are not copied', rules.filter(isOfCluster)),
      ...formatMessageListingAcls(
        'these ACLs are not copied, because they concern nothing that the mirror selects',
        unselected.filter((rule) => !isOfCluster(rule)),
      ),
      ...formatMessageWithNames(
        'the members of these principals are not copied',
        [...aclsCopiedByMirror(image(), link), ...changes]
          .map(({ principal }) => principal)
          .filter((one) => !one.startsWith('User:')),
      ),
    ];
  }

  async #copyableSourceRules(
    link: MirrorLink,
    listed: readonly Acl[],
    planned?: ReadonlySet<string>,
  ): Promise<SourceRules> {
    const offer = await copyableAcls(this.#deps, link, listed);
    const others = await findResourcesNotOwnedByMirror(this.#deps.image(), link, planned);
    return { ...offer, narrow: await createAclNarrower(this.#deps, link, others, offer.rules) };
  }

  #mirroredTopicNames({ name }: MirrorLink): string[] {
    return topicsOfMirror(this.#deps.image(), name)
      .filter(isTopicStillMirrored)
      .map((one) => one.name);
  }

  /** Adds and removes copied ACLs so that they match the source. Returns warnings. */
  async copy(link: MirrorLink): Promise<string[]> {
    const { image, acls } = this.#deps;
    if (!link.options.acls)
      return formatMessageWithNames(
        'without --acls, these copied ACLs no longer follow the source',
        aclsCopiedByMirror(image(), link).map(formatAcl),
      );
    const { rules, code } = await readSourceAcls(link);
    if (code !== 'NONE') throw new MirrorSourceError(refusal(code));
    const offer = await this.#copyableSourceRules(link, rules);
    const current = (): Plan => plan(image(), acls, link, offer, this.#mirroredTopicNames(link));
    const { changes, warnings } = current();
    for (let done = 0; done < changes.length; done += RULES_PER_CHANGE)
      await acls.alter(mirrorAuditIdentity(link, this.#deps.callerFor), () =>
        current().changes.slice(0, RULES_PER_CHANGE),
      );
    return [...warnings, ...offer.warnings];
  }
}

interface Plan {
  /**
   * The ACL records to commit, in order. If a prefix or wildcard ACL is removed, the list starts
   * with per-topic ACLs that preserve its effect on promoted (no longer mirrored) topics. Changes
   * that take rights away precede those that grant rights, so a partly applied list never allows
   * more than the whole list.
   */
  readonly changes: AclMetadataRecord[];
  readonly warnings: string[];
  /** The source's ACLs that have nothing to do with the mirror, and that this cluster lacks. */
  readonly unselected: Acl[];
}

function plan(
  image: ClusterImage,
  acls: LocalAcls,
  link: MirrorLink,
  { rules, narrow }: SourceRules,
  followed: readonly string[],
): Plan {
  if (followed.length === 0) return { changes: [], warnings: [], unselected: [] };
  const promoted = new Set(
    topicsOfMirror(image, link.name).flatMap((one) => (isTopicStillMirrored(one) ? [] : one.name)),
  );
  const own = new Set(localTopicsNotFromMirror(image, link.name));
  // Topics whose ACLs do not follow the source's, because this mirror no longer copies them or
  // never did.
  const settled = new Set([...own, ...promoted]);
  const following = new Set(followed.filter((name) => !settled.has(name)));
  const mirrored = new Set([...following, ...promoted]);
  const copied = aclsCopiedByMirror(image, link);
  const isLeftAlone = (rule: Acl): boolean =>
    covers(rule, image.acls.has(aclKey(rule)) ? settled : promoted) && !covers(rule, following);
  const moved = granteesOf([
    ...copied.filter(isLeftAlone),
    ...[...rules, ...copied].filter((rule) => covers(rule, promoted)),
  ]);
  const staying = granteesOf(rules.filter((rule) => covers(rule, following)));
  const users = new Set([...moved, ...staying]);
  // Whether an ACL no longer follows changes at the source. That applies to the ACLs of topics that
  // are not being mirrored, and to a user's other ACLs once all of that user's topics have moved to
  // this cluster.
  const isFrozen = (rule: Acl): boolean =>
    rule.type === 'topic'
      ? isLeftAlone(rule)
      : moved.has(rule.principal) && !staying.has(rule.principal);
  const isSelected = (rule: Acl): boolean => {
    if (rule.type === 'subject') return true;
    if (rule.type !== 'group' && rule.type !== 'transactionalId') return covers(rule, mirrored);
    if (rule.type === 'group' && !isWildcardOrPrefixAcl(rule)) return link.selectsGroup(rule.name);
    return (
      rule.deny || rule.principal === 'User:*' || users.has('User:*') || users.has(rule.principal)
    );
  };
  // A prefix or wildcard ACL is too wide to copy if it also matches local topics that are not being
  // mirrored: it would change who may access them. An ACL that was copied earlier stays, because
  // its principal may have used it to create those topics.
  const isTooWide = (rule: Acl): boolean =>
    (covers(rule, own) || covers(rule, promoted)) && !image.acls.has(aclKey(rule));
  const grants = rules.filter(
    (rule) => !rule.deny && isWildcardOrPrefixAcl(rule) && isSelected(rule) && !isTooWide(rule),
  );
  const narrowed: Acl[] = [];
  const selected = rules.flatMap((rule) => {
    const limitsGrant =
      rule.deny && !covers(rule, promoted) && grants.some((grant) => overlap(grant, rule));
    if (!limitsGrant && !isSelected(rule)) return [];
    if (!isTooWide(rule)) return rule;
    narrowed.push(rule);
    return [...perTopic(rule, mirrored), ...(limitsGrant ? narrowedDenyAcls(rule, grants) : [])];
  });
  const { rules: wanted, warnings } = narrow(selected);
  const byKey = new Map(wanted.map((rule) => [aclKey(rule), rule]));
  const revoked = copied.filter((rule) => !byKey.has(aclKey(rule)));
  const absent = [...byKey].flatMap(([key, rule]) => (image.acls.has(key) ? [] : rule));
  // Copy no grants for a user that was deleted here: a new user with that name would inherit them.
  const isOfDeleted = ({ deny, principal }: Acl): boolean =>
    !deny &&
    principal.startsWith('User:') &&
    image.deletedUsers.has(principal.slice('User:'.length));
  const missing = absent.filter((rule) => !isOfDeleted(rule));
  const kept = revoked
    .filter((rule) => !isFrozen(rule))
    .flatMap((rule) => perTopic(rule, promoted).map((one) => acls.recordOf(one, link.name)))
    .filter((rule) => !image.acls.has(aclKey(rule)));
  const changes = [
    ...revoked.map((rule) => ({ ...rule, removed: true })),
    ...missing.map((rule) => acls.recordOf(rule, link.name)),
  ].filter((rule) => !isFrozen(rule));
  changes.sort((a, b) => Number(a.deny === a.removed) - Number(b.deny === b.removed));
  // A topic that used to be writable here keeps its ACLs when it becomes a mirror of another
  // cluster. Find the ACLs that the other cluster lacks: they may have been revoked there.
  const rejoined = new Set(
    topicsOfMirror(image, link.name).flatMap((one) =>
      isTopicStillMirrored(one) && one.cut ? one.name : [],
    ),
  );
  const theirs = new Set(rules.map(aclKey));
  const outdated = [...image.acls.values()].filter(
    (rule) => rule.mirror !== link.name && covers(rule, rejoined) && !theirs.has(aclKey(rule)),
  );
  return {
    changes: [...kept, ...changes],
    unselected: rules.filter(
      (rule) => !isSelected(rule) && !byKey.has(aclKey(rule)) && !image.acls.has(aclKey(rule)),
    ),
    warnings: [
      ...warnings,
      ...formatMessageListingAcls(
        'these ACLs are not copied, because their user was deleted here; if the name means the same user again, grant them here',
        absent.filter(isOfDeleted),
      ),
      ...formatMessageWithNames(
        "these ACLs would cover this cluster's own topics, so they are copied for each mirrored topic instead",
        narrowed.map(formatAcl),
      ),
      ...formatMessageWithNames(
        "these ACLs of the source also cover this cluster's own topics",
        wanted.filter((rule) => covers(rule, own)).map(formatAcl),
      ),
      ...formatMessageWithNames(
        'these ACLs no longer follow the source, and stay here because their topics are promoted',
        revoked.filter(isFrozen).map(formatAcl),
      ),
      ...formatMessageWithNames(
        'these ACLs of the source are not copied, because their topics are promoted',
        missing.filter(isFrozen).map(formatAcl),
      ),
      ...formatMessageWithNames(
        'the source lacks these ACLs of rejoined topics; if it has revoked them, remove them here too',
        outdated.map(formatAcl),
      ),
    ],
  };
}

const overlap = (a: Acl, b: Acl): boolean =>
  a.type === b.type && (aclCoversResourceName(a, b.name) || aclCoversResourceName(b, a.name));
const granteesOf = (rules: readonly Acl[]): Set<string> =>
  new Set(rules.flatMap(({ deny, principal }) => (deny ? [] : principal)));
const topicsOf = (rule: Acl, topics: ReadonlySet<string>): string[] =>
  rule.type === 'topic' ? [...topics].filter((name) => aclCoversResourceName(rule, name)) : [];
const perTopic = (rule: Acl, topics: ReadonlySet<string>): Acl[] =>
  topicsOf(rule, topics).map((name) => ({ ...rule, name, prefixed: false }));
const refusal = (code: string): string =>
  `the source does not show its ACLs (${code}): it needs an authorizer, and the mirror's user the right to describe the cluster; or leave out --acls`;

/** Reads the source's ACLs. Errors are returned, not thrown, since hosted Kafka services may lack the API. */
const tryRules = (link: MirrorLink): ReturnType<typeof readSourceAcls> =>
  readSourceAcls(link).catch((error: unknown) => {
    if (!(error instanceof ApiError)) throw error;
    return { rules: [], code: error.message };
  });

export async function readSourceAcls({
  source,
}: MirrorLink): Promise<{ rules: Acl[]; code: string }> {
  const { errorCode, resources } = await source.call('any', DescribeAclsApi, () => ({
    resourceTypeFilter: KAFKA_ACL_ANY_CODE,
    patternTypeFilter: KAFKA_ACL_ANY_CODE,
    operation: KAFKA_ACL_ANY_CODE,
    permissionType: KAFKA_ACL_ANY_CODE,
    resourceNameFilter: null,
    principalFilter: null,
    hostFilter: null,
  }));
  const rules = resources.flatMap(({ acls, patternType, ...resource }) =>
    acls.map((acl) =>
      aclFromKafkaBinding({ ...acl, ...resource, resourcePatternType: patternType }),
    ),
  );
  return { rules, code: errorCodeFromWireNumber(errorCode) };
}

/**
 * Returns warnings about the source's users and quotas, which are not copied. Hosted sources often
 * cannot list them, and that must not keep a mirror from starting.
 */
async function usersAndQuotas(
  { source }: MirrorLink,
  { credentials }: ClusterImage,
): Promise<string[]> {
  const warnings: string[] = [];
  const ask = async <Answer extends { errorCode: number }>(
    what: string,
    call: Promise<Answer>,
  ): Promise<Answer | undefined> => {
    try {
      const answer = await call;
      if (answer.errorCode === 0) return answer;
      throw new MirrorSourceError(errorCodeFromWireNumber(answer.errorCode));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      warnings.push(`${what} are not copied, and the source does not list them (${error.message})`);
      return undefined;
    }
  };
  const users = await ask(
    'users',
    source.call('any', DescribeUserScramCredentialsApi, () => ({
      // Both [] and null mean all users, but with null Kafka never answers an unauthorized caller.
      users: [],
    })),
  );
  const quotas = await ask(
    'quotas',
    source.call('any', DescribeClientQuotasApi, () => ({ components: [], strict: false })),
  );
  const here = new Set([...credentials.values()].map(({ user }) => user));
  const entities = quotas?.entries?.map(({ entity }) =>
    entity.map((one) => `${one.entityType} ${one.entityName ?? '(default)'}`).join(' with '),
  );
  return [
    ...warnings,
    ...formatMessageWithNames(
      'these users need a new password here',
      users?.results.flatMap(({ user }) => (here.has(user) ? [] : user)) ?? [],
      USERS_SHOWN_MAX,
    ),
    ...formatMessageWithNames('these quotas are not copied', entities ?? []),
  ];
}

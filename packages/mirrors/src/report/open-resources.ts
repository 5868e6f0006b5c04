/** Finds the topics and groups that clients use without an ACL at the source, but could not use here. */
import { aclCoversResourceName } from '@relevo/base/rights';
import { shellOption } from '@relevo/base/shell-words';
import { readSourceAcls } from '../acl-sync.ts';
import type { AclSyncDeps } from '../acl-sync.ts';
import { chunksOf, formatMessageWithNames } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { undefinedOnApiError } from '../source/source.ts';
import type { SourceBrokerSettings, MirrorTargetBrokerSettings } from './broker-settings.ts';
import { formatSuggestedCliCommand } from './command.ts';

const OPEN = 'allow.everyone.if.no.acl.found';
const RIGHTS_PER_COMMAND = 100;

export interface AccessLostAfterFailoverWarningsDeps extends Pick<AclSyncDeps, 'image' | 'acls'> {
  readonly localSettings: MirrorTargetBrokerSettings;
}

export async function accessLostAfterFailoverWarnings(
  { image, acls, localSettings }: AccessLostAfterFailoverWarningsDeps,
  link: MirrorLink,
  theirs: SourceBrokerSettings,
  names: Readonly<Record<'topic' | 'group', readonly string[]>>,
): Promise<string[]> {
  if (localSettings.textOf(OPEN) === 'true' || !(acls.isEnforced() || link.options.acls)) return [];
  const { rules = [], code } = (await undefinedOnApiError(readSourceAcls(link))) ?? {};
  const hasNoAcls =
    code === 'SECURITY_DISABLED' || (theirs.get('acl.mode') ?? 'enforce') !== 'enforce';
  // The source may allow access to resources without ACLs. Kafka hides the value of that setting,
  // but lists it only if it was set, so assume that a listed setting is true.
  const mayBeOpen = theirs.size === 0 || (theirs.has(OPEN) && theirs.get(OPEN) !== 'false');
  if (!hasNoAcls && !(code === 'NONE' && mayBeOpen)) return [];
  const all = [...rules, ...image().acls.values()];
  // List the resources that no ACL covers. Skip the name "*": an ACL for it would be a wildcard.
  const open = (type: keyof typeof names): string[] =>
    names[type]
      .filter(
        (name) =>
          name !== '*' &&
          !all.some((rule) => rule.type === type && aclCoversResourceName(rule, name)),
      )
      .map((name) => `${type}:${name}`);
  const [topics, groups] = [open('topic'), open('group')];
  const rights = [
    ...topics.flatMap((one) => [`read:${one}`, `write:${one}`]),
    ...groups.map((one) => `read:${one}`),
  ];
  const why = hasNoAcls
    ? 'the source enforces no ACLs, so'
    : theirs.get(OPEN) === 'true'
      ? `the source has ${OPEN}=true, so`
      : `if the source has ${OPEN}=true (it does not tell),`;
  return [
    ...formatMessageWithNames(
      `${why} everybody may use these there, but nobody here; grant them and any transactional ids to their users, or open them to all with the command`,
      [...topics, ...groups],
    ),
    ...chunksOf(rights, RIGHTS_PER_COMMAND).map((some) =>
      formatSuggestedCliCommand("acl allow '*'", ...some.map((one) => shellOption('right', one))),
    ),
  ];
}

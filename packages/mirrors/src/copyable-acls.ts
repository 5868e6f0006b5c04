/**
 * Collects the source's ACLs that a mirror may copy, including those for schema subjects, which
 * Kafka's DescribeAcls omits.
 */
import { aclKey } from '@relevo/base/rights';
import type { Acl } from '@relevo/base/rights';
import type { ClusterImage } from '@relevo/controller/image';
import { parseAclActionAndResource } from '@relevo/controller/parts/security';
import type { AclMetadataRecord } from '@relevo/controller/parts/security';
import { validateMetadataRecord } from '@relevo/controller/records';
import type { LocalAcls } from './broker-services.ts';
import { formatMessageWithNames } from './copy-support.ts';
import type { MirrorLink } from './mirror-link.ts';
import { sendRelevoRequestToMirrorSource } from './moments/ask-source.ts';

const RULES_SHOWN_MAX = 200;

export interface CopyableAcls {
  readonly rules: readonly Acl[];
  readonly warnings: readonly string[];
}

/** Returns the source's ACLs that may be copied. `listed` is the source's response to DescribeAcls. */
export async function copyableAcls(
  { image, acls }: { readonly image: () => ClusterImage; readonly acls: LocalAcls },
  link: MirrorLink,
  listed: readonly Acl[],
): Promise<CopyableAcls> {
  const { rules, warnings } = await furtherRules(image, link);
  const all = [...listed, ...rules];
  // An ACL that cannot be stored here, as one with a pasted tab, would stop the copying of all others.
  const isJunk = (rule: Acl): boolean =>
    validateMetadataRecord({ ...rule, kind: 'accessRule', removed: false }) !== undefined &&
    acls.unmatchable([rule]).length > 0;
  return {
    rules: all.filter((rule) => !isJunk(rule)),
    warnings: [
      ...warnings,
      ...formatMessageWithNames(
        'some ACLs can never match, so correct them at the source',
        acls.unmatchable(all).map((text) => `(${text})`),
      ),
    ],
  };
}

/**
 * Reads the source's ACLs for schema subjects. Its ACLs for MQTT topics only cause a warning,
 * because each cluster maps MQTT names to topics in its own way.
 */
async function furtherRules(image: () => ClusterImage, link: MirrorLink): Promise<CopyableAcls> {
  const answer = await sendRelevoRequestToMirrorSource(link.source, { wantsRules: true });
  const copied = aclsCopiedByMirror(image(), link).filter(({ type }) => type === 'subject');
  if (answer?.hasRules !== true) {
    const warning =
      'the source does not list rules for subjects and MQTT names, so any that it has are not copied';
    // This source broker cannot list schema subject ACLs. Keep those copied earlier: the source may
    // be in a rolling upgrade, in which only its newer brokers can list them.
    return { rules: copied, warnings: answer || link.registry ? [warning] : [] };
  }
  const ofType = (type: Acl['type']): Acl[] =>
    answer.rules.flatMap((rule) =>
      rule.type === type ? { ...rule, ...parseAclActionAndResource(rule) } : [],
    );
  const isAbsent = (rule: Acl): boolean => !image().acls.has(aclKey(rule));
  const { rules, warnings } = link.registry
    ? { rules: ofType('subject'), warnings: [] }
    : {
        rules: ofType('subject').filter((rule) => !isAbsent(rule)),
        warnings: formatMessageListingAcls(
          'these ACLs are copied only with --registry',
          ofType('subject').filter(isAbsent),
        ),
      };
  const ofMqtt = formatMessageListingAcls(
    'ACLs for MQTT names are not copied, so add them here',
    ofType('mqttTopic').filter(isAbsent),
  );
  return { rules, warnings: [...warnings, ...ofMqtt] };
}

export const aclsCopiedByMirror = (
  { acls }: ClusterImage,
  { name }: MirrorLink,
): AclMetadataRecord[] => [...acls.values()].filter(({ mirror }) => mirror === name);
export const isWildcardOrPrefixAcl = ({ name, prefixed }: Acl): boolean => prefixed || name === '*';
export const formatAcl = ({ principal, deny, action, type, name, prefixed }: Acl): string =>
  `${principal} may ${deny ? 'not ' : ''}${action} ${type} ${name}${prefixed ? '*' : ''}`;
export const formatMessageListingAcls = (text: string, rules: readonly Acl[]): string[] =>
  formatMessageWithNames(text, rules.map(formatAcl), RULES_SHOWN_MAX);

/** Checks TLS certificates, and warns of lax settings that are meant only for migrating to a secured cluster. */
import { unmatchableAclWarnings } from '@relevo/node/security/unmatchable-acls';
import type { NodeDescription } from '@relevo/rpc/gen/client/metadata';
import { deadLetterRightText } from '../security/affected-queues.ts';
import { aclCommandLine } from '../security/rule-options.ts';
import { isoTime } from '../time.ts';
import { nodesReachedByDoctor, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';

/** The doctor warns this long before a certificate expires. Automatic renewal normally happens 30 days before. */
const EXPIRY_WARNING_MS = 14 * 86_400_000;

export function diagnoseCertificates(facts: DoctorClusterFacts): DoctorFinding[] {
  const all = nodesReachedByDoctor(facts).flatMap(({ node }) =>
    node.certificates.map((one) => ({ ...one, node })),
  );
  const findings = all.flatMap(({ kind, expiresMs, node }) => {
    const leftMs = expiresMs - node.clockMs;
    if (leftMs > EXPIRY_WARNING_MS) return [];
    const [what, setting] =
      kind === 'ca' ? ['CA', 'ssl.ca.location'] : ['certificate', 'ssl.certificate.location'];
    return problemFinding(leftMs > 0 ? 'warn' : 'fail', 'certificates', `node ${node.nodeId}`, {
      found: `its ${what} ${leftMs > 0 ? 'expires' : 'has expired'} at ${isoTime(expiresMs)}`,
      change: `put a new one into the file of ${setting}; the node reads it without a restart`,
    });
  });
  for (const { node } of nodesReachedByDoctor(facts)) {
    if (node.tlsRefusal === '') continue;
    findings.push(
      problemFinding('warn', 'certificates', `node ${node.nodeId}`, {
        found: `its changed TLS files are not used: ${node.tlsRefusal}`,
        change: 'correct them before the next restart, which uses them as they are',
      }),
    );
  }
  if (all.length === 0 || findings.length > 0) return findings;
  const firstMs = Math.min(...all.map(({ expiresMs }) => expiresMs));
  return [okFinding('certificates', 'cluster', `valid until ${isoTime(firstMs)}`)];
}

export function diagnoseAcls(facts: DoctorClusterFacts): DoctorFinding[] {
  const nodes = nodesReachedByDoctor(facts).map(({ node }) => node);
  const warn = (
    holds: (node: NodeDescription) => boolean,
    found: string,
    change: string,
  ): DoctorFinding[] => {
    const ids = nodes.filter(holds).map(({ nodeId }) => nodeId);
    return ids.length === 0
      ? []
      : [problemFinding('warn', 'rights', `node ${ids.join(', ')}`, { found, change })];
  };
  const isEnforced = nodes.some(({ aclMode }) => aclMode === 'enforce');
  const findings = [
    ...warn(
      ({ securityTransition }) => ['accept', 'prefer'].includes(securityTransition),
      'security.transition is set: clients without TLS or a login are still served',
      'when all nodes and clients use both, remove the setting and restart the nodes one by one',
    ),
    ...warn(
      ({ aclMode }) => aclMode === 'learn',
      'acl.mode is learn: every client may do everything',
      'grant what "relevo acl suggest" prints, then: relevo config set acl.mode=enforce',
    ),
    ...warn(
      ({ aclMode }) => isEnforced && aclMode === 'off',
      'acl.mode is off, although other nodes enforce rights',
      'give all nodes the same security settings',
    ),
  ];
  return isEnforced && findings.length === 0
    ? [okFinding('rights', 'cluster', 'enforced')]
    : findings;
}

export function diagnoseUnmatchableAcls({ given }: DoctorClusterFacts): DoctorFinding[] {
  return (given.find((one) => one.acls !== undefined)?.acls ?? []).flatMap((acl) =>
    unmatchableAclWarnings([acl]).map((found) => {
      const removal = /^(User|Role):./.test(acl.principal)
        ? `with: ${aclCommandLine({ connection: {} }, acl.deny ? 'revoke --denial' : 'revoke', acl, [acl])}`
        : 'in the console, or with kafka-acls';
      const change = `add the rule that was meant, then remove this one ${removal}`;
      return problemFinding('warn', 'rights', 'cluster', { found, change });
    }),
  );
}

export function diagnoseDeadLetterAcls({ given }: DoctorClusterFacts): DoctorFinding[] {
  const all = given.find((one) => one.deadLetterRights !== undefined)?.deadLetterRights ?? [];
  const again =
    'set errors.deadletterqueue.topic.name again with "relevo queue alter", as the user whose rights should count';
  return all
    .filter(({ user, allowed }) => user === '' || !allowed)
    .map((right) =>
      problemFinding('warn', 'rights', `queue ${right.queue}`, {
        found: `it ${deadLetterRightText(right)}`,
        change: right.user === '' ? again : `grant that with "relevo acl allow", or ${again}`,
      }),
    );
}

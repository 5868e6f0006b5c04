/** Users, rules, a role, a quota and audit events, for the recorded data directories. */
import { Relevo } from '@relevo/client';
import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { AuditEvent } from '@relevo/domain/audit-event';
import { basicLogin, httpClient } from '../lib/http.ts';

/** Users may log in and need rights. Clients without a login may do everything. */
export const OPTIONAL_LOGINS = {
  'listener.security.protocol.map': 'default:SASL_PLAINTEXT',
  'security.transition': 'accept',
  'acl.mode': 'enforce',
  'super.users': 'User:ANONYMOUS',
};

const password = 'a recorded password';
const QUOTA = { user: 'ann', name: 'producer_byte_rate', rate: 1_000_000 } as const;

/** What `readSecurity` must return. */
export const SECURITY = {
  users: [{ user: 'ann', mechanisms: ['SCRAM-SHA-256', 'SCRAM-SHA-512'] }],
  rules: ['Role:staff may read topic ord*', 'User:ann may not write topic orders'],
  members: [{ role: 'staff', user: 'ann' }],
  quotas: [QUOTA],
  topicsOfUser: ['__consumer_offsets', '__transaction_state', 'orders'],
  audited: ['accessRule', 'clientQuota', 'roleMember', 'userCredential'],
};

export async function recordSecurity(relevo: Relevo): Promise<void> {
  const { security } = relevo.admin;
  for (const user of ['ann', 'deleted']) await security.setPassword({ user, password });
  await security.allow({ role: 'staff', consume: 'ord*' });
  await security.deny({ user: 'ann', produce: 'orders' });
  await security.alterRole({ role: 'staff', add: ['ann', 'deleted'] });
  await security.deleteUser({ user: 'deleted' });
  await security.setQuotas({ quotas: [QUOTA] });
  await auditedKinds(relevo);
}

/** Leaves an `endedSession` record in the metadata. Its token soon expires, so nothing reads it back. */
export async function recordLogOut(address: string): Promise<void> {
  const as = (headers) => httpClient([address], { headers });
  const { token } = await as(basicLogin('ann', password)).ok('POST /v1/session');
  await as({ authorization: `Bearer ${token}` }).ok('DELETE /v1/session');
}

export async function readSecurity(relevo: Relevo, bootstrap: readonly string[]) {
  const { security } = relevo.admin;
  const ann = await Relevo.connect({ bootstrap, sasl: { username: 'ann', password } });
  const topics = await ann.admin.listTopics();
  await ann.close();
  const rules = (await security.acls())
    .filter(({ type }) => type !== 'mqttTopic')
    .map(
      ({ principal, deny, action, type, name, prefixed }) =>
        `${principal} ${deny ? 'may not' : 'may'} ${action} ${type} ${name}${prefixed ? '*' : ''}`,
    );
  return {
    users: await security.users(),
    rules: rules.toSorted(),
    members: await security.members(),
    quotas: await security.quotas(),
    topicsOfUser: topics.map(({ topic }) => topic),
    audited: await auditedKinds(relevo),
  };
}

/** Waits until the audit log has a change of each kind. */
async function auditedKinds(relevo: Relevo): Promise<string[]> {
  const kinds = new Set<string>();
  for await (const { value } of relevo.consumer({ topics: [AUDIT_TOPIC], from: 'earliest' })) {
    const { operation, details } = JSON.parse(String(value)) as AuditEvent;
    if (operation === 'alterSecurity')
      for (const { kind } of details as { kind: string }[]) kinds.add(kind);
    if (SECURITY.audited.every((kind) => kinds.has(kind))) break;
  }
  return SECURITY.audited.filter((kind) => kinds.has(kind));
}

import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { clusterRight, topicRight, SessionContext } from '../../api/rights.ts';
import { Badge, Page, Tabs } from '../../components/layout.tsx';
import { RequireRight, Notice } from '../../components/states.tsx';
import { AuditLog } from './audit-log.tsx';
import { Roles } from './roles.tsx';
import { AclRulesView } from './rules.tsx';
import { Users } from './users.tsx';

export function SecurityPage({ tab }: { tab: string | undefined }): VNode {
  const mode = useContext(SessionContext)?.aclMode;
  return (
    <Page
      title="Security"
      status={mode === 'enforce' && <Badge tone="good">ACLs are enforced</Badge>}
    >
      {mode === 'off' && (
        <Notice tone="warning">
          ACLs are not checked: every client may do everything. Turn on authentication, and set{' '}
          <code>acl.mode</code> to <code>enforce</code>.
        </Notice>
      )}
      {mode === 'learn' && (
        <Notice tone="warning">
          Everything is allowed, because <code>acl.mode</code> is <code>learn</code>. The audit log
          shows what would be denied.
        </Notice>
      )}
      <Tabs
        base="/security"
        current={tab}
        paths={{ ACLs: 'rights' }}
        tabs={{
          Users: (
            <RequireRight right={clusterRight('describe')}>
              <Users />
            </RequireRight>
          ),
          Roles: (
            <RequireRight right={clusterRight('describe')}>
              <Roles />
            </RequireRight>
          ),
          ACLs: (
            <RequireRight right={clusterRight('describe')}>
              <AclRulesView />
            </RequireRight>
          ),
          'Audit log': (
            <RequireRight right={topicRight('read', AUDIT_TOPIC)}>
              <AuditLog />
            </RequireRight>
          ),
        }}
      />
    </Page>
  );
}

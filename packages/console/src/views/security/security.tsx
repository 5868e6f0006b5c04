import { AUDIT_TOPIC } from '@relevo/domain/audit-event';
import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { onCluster, onTopic, SessionContext } from '../../api/rights.ts';
import { Badge, Page, Tabs } from '../../components/layout.tsx';
import { Needs, Notice } from '../../components/states.tsx';
import { AuditLog } from './audit-log.tsx';
import { Roles } from './roles.tsx';
import { Rules } from './rules.tsx';
import { Users } from './users.tsx';

export function Security({ tab }: { tab: string | undefined }): VNode {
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
            <Needs right={onCluster('describe')}>
              <Users />
            </Needs>
          ),
          Roles: (
            <Needs right={onCluster('describe')}>
              <Roles />
            </Needs>
          ),
          ACLs: (
            <Needs right={onCluster('describe')}>
              <Rules />
            </Needs>
          ),
          'Audit log': (
            <Needs right={onTopic('read', AUDIT_TOPIC)}>
              <AuditLog />
            </Needs>
          ),
        }}
      />
    </Page>
  );
}

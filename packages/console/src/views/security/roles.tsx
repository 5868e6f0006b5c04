import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { clusterRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Field, type FormFields } from '../../components/fields.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';

export function Roles(): VNode {
  const rights = [clusterRight('alter')];
  return (
    <WhenLoaded query={useQuery('describeSecurity', {})}>
      {({ members }) => (
        <Table
          label="Roles"
          rows={members}
          tools={
            <div class="actions">
              <DialogButton label="Give a role" kind="primary" rights={rights}>
                <GiveRole />
              </DialogButton>
            </div>
          }
          empty={
            <EmptyState title="Nobody has a role">
              Give the same role to users that need the same rights.
            </EmptyState>
          }
          columns={(column) => [
            column.text(
              'Role',
              (row) => row.role,
              ({ role }) => (
                <a class="name" href={`/security/rights?q=${encodeURIComponent(`Role:${role}`)}`}>
                  {role}
                </a>
              ),
            ),
            column.text('User', (row) => row.user),
            column.buttons((row) => (
              <DialogButton label="Remove" kind="danger" rights={rights}>
                <RemoveRole {...row} />
              </DialogButton>
            )),
          ]}
        />
      )}
    </WhenLoaded>
  );
}

function GiveRole(): VNode {
  const run = async (fields: FormFields): Promise<string> => {
    const [user, role] = [fields('user'), fields('role')];
    await callApi('alterRights', { addMembers: [{ user, role }] });
    return `${user} has the role ${role}.`;
  };
  return (
    <Dialog title="Give a role" verb="Give" run={run}>
      <Field label="User" name="user" required />
      <Field label="Role" name="role" hint="A new name creates the role." required />
    </Dialog>
  );
}

function RemoveRole({ user, role }: { user: string; role: string }): VNode {
  const run = (): Promise<string> =>
    callApi('alterRights', { removeMembers: [{ user, role }] }).then(
      () => `Removed ${user} from ${role}.`,
    );
  return (
    <Dialog title="Remove from the role" verb="Remove" confirm={user} run={run}>
      <p>
        The ACLs for {role} no longer apply to {user}.
      </p>
    </Dialog>
  );
}

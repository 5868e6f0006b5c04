import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { clusterRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Field, type FormFields } from '../../components/fields.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';

export function Users(): VNode {
  const rights = [clusterRight('alter')];
  return (
    <WhenLoaded query={useQuery('describeSecurity', {})}>
      {({ users, members, rules }) => (
        <Table
          label="Users"
          rows={users}
          tools={
            <div class="actions">
              <DialogButton label="Create user" kind="primary" rights={rights}>
                <CreateUser />
              </DialogButton>
            </div>
          }
          empty={
            <EmptyState title="No users have been created">
              Create one for each person and application.
            </EmptyState>
          }
          columns={(column) => [
            column.text(
              'User',
              (user) => user,
              (user) => <b>{user}</b>,
            ),
            column.text(
              'Roles',
              (user) =>
                members
                  .filter((member) => member.user === user)
                  .map(({ role }) => role)
                  .join(', ') || undefined,
            ),
            column.figure(
              'Own ACLs',
              (user) => rules.filter(({ principal }) => principal === `User:${user}`).length,
            ),
            column.buttons((user) => (
              <>
                <DialogButton label="Change password" rights={rights}>
                  <ChangePassword user={user} />
                </DialogButton>
                <DialogButton label="Delete" kind="danger" rights={rights}>
                  <DeleteUser user={user} />
                </DialogButton>
              </>
            )),
          ]}
        />
      )}
    </WhenLoaded>
  );
}

function CreateUser(): VNode {
  const run = async (fields: FormFields): Promise<string> => {
    const user = fields('user');
    await callApi('createUser', { user, password: fields('password') });
    return `Created ${user}. Give it a role or ACLs next.`;
  };
  return (
    <Dialog title="Create a user" verb="Create" run={run}>
      <Field
        label="Name"
        name="user"
        pattern="(?![.]+$)[^: ]([^:]*[^: ])?"
        hint="Without a colon, which HTTP logins cannot carry."
        required
      />
      <Field
        label="Password"
        name="password"
        type="password"
        autocomplete="new-password"
        required
      />
    </Dialog>
  );
}

function ChangePassword({ user }: { user: string }): VNode {
  const run = (fields: FormFields): Promise<string> =>
    callApi('setPassword', { user, password: fields('password') }).then(
      () => `Changed the password of ${user}.`,
    );
  return (
    <Dialog title="Change the password" verb="Change" confirm={user} run={run}>
      <Field
        label="New password"
        name="password"
        type="password"
        autocomplete="new-password"
        hint="The old one stops working at once."
        required
      />
    </Dialog>
  );
}

function DeleteUser({ user }: { user: string }): VNode {
  const run = (): Promise<string> => callApi('deleteUser', { user }).then(() => `Deleted ${user}.`);
  return (
    <Dialog title="Delete the user" verb="Delete" confirm={user} run={run}>
      <p>It loses its password, its roles and the ACLs that allow it something.</p>
    </Dialog>
  );
}

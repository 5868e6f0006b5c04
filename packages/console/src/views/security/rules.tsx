import {
  ACL_ACTIONS,
  ACL_CLUSTER_RESOURCE_NAME,
  ACL_RESOURCE_TYPES,
  type Acl,
} from '@relevo/base/rights';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { clusterRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog } from '../../components/dialog.tsx';
import { Checkbox, Field, Select, type FormFields } from '../../components/fields.tsx';
import { Badge } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';

export function AclRulesView(): VNode {
  const rights = [clusterRight('alter')];
  return (
    <WhenLoaded query={useQuery('describeSecurity', {})}>
      {({ rules }) => (
        <Table
          label="ACLs"
          rows={rules}
          tools={
            <div class="actions">
              <DialogButton label="Add an ACL" kind="primary" rights={rights}>
                <AddRule />
              </DialogButton>
            </div>
          }
          empty={
            <EmptyState title="No ACLs">
              Add one to let a user or a role work with topics, groups, subjects or the cluster.
            </EmptyState>
          }
          columns={(column) => [
            column.text('Who', (row) => row.principal),
            column.text('Effect', effectOf, (row) => (
              <Badge tone={row.deny ? 'bad' : 'good'}>{effectOf(row)}</Badge>
            )),
            column.text('Action', (row) => row.action),
            column.prose('On', resourceOf),
            column.text('From host', (row) => (row.host === '*' ? 'any' : row.host)),
            column.buttons((row) => (
              <DialogButton label="Remove" kind="danger" rights={rights}>
                <RemoveRule rule={row} />
              </DialogButton>
            )),
          ]}
        />
      )}
    </WhenLoaded>
  );
}

const effectOf = ({ deny }: Acl): string => (deny ? 'deny' : 'allow');

function resourceOf({ type, name, prefixed }: Acl): string {
  if (type === 'cluster') return 'the cluster';
  if (type === 'mqttTopic')
    return name === '*' ? 'every MQTT name' : `the MQTT names that match "${name}"`;
  if (prefixed) return `every ${type} that begins with "${name}"`;
  return name === '*' ? `every ${type}` : `the ${type} "${name}"`;
}

function AddRule(): VNode {
  const [type, setType] = useState('topic');
  const [action, setAction] = useState('read');
  const run = async (fields: FormFields): Promise<string> => {
    const rule: Acl = {
      principal: fields('principal'),
      action: action as Acl['action'],
      type: type as Acl['type'],
      name: type === 'cluster' ? ACL_CLUSTER_RESOURCE_NAME : fields('name'),
      host: fields('host') || '*',
      prefixed: fields('prefixed') !== '',
      deny: fields('effect') === 'deny',
    };
    await callApi('alterRights', { addRules: [rule] });
    return 'Added the ACL.';
  };
  return (
    <Dialog title="Add an ACL" verb="Add" run={run}>
      <Field
        label="Who"
        name="principal"
        pattern="(User|Role):.+"
        hint="User:NAME, Role:NAME, or User:* for everybody."
        required
      />
      <div class="fields">
        <Select label="Effect" name="effect" options={['allow', 'deny']} />
        <Select
          label="Action"
          name="action"
          value={action}
          onChange={setAction}
          options={ACL_ACTIONS}
        />
        <Select
          label="On"
          name="type"
          value={type}
          onChange={setType}
          options={ACL_RESOURCE_TYPES}
        />
      </div>
      {type === 'mqttTopic' && (
        <Field
          label="Filter"
          name="name"
          hint="Such as devices/{user}/# or devices/{clientId}/+. To publish is write, and to subscribe is read."
          required
        />
      )}
      {type !== 'cluster' && type !== 'mqttTopic' && (
        <>
          <Field
            label="Name"
            name="name"
            hint={`* stands for all. ${type === 'subject' ? 'To register is write. Whoever may read or write topic T may also read T-key and T-value.' : 'A queue is a group.'}`}
            required
          />
          <Checkbox label="Also all that begin with it" name="prefixed" />
        </>
      )}
      <Field
        label="From host"
        name="host"
        placeholder="Any"
        hint="An IP address, or a subnet such as 10.0.0.0/8."
      />
    </Dialog>
  );
}

function RemoveRule({ rule }: { rule: Acl }): VNode {
  const run = (): Promise<string> =>
    callApi('alterRights', { removeRules: [rule] }).then(() => 'Removed the ACL.');
  return (
    <Dialog title="Remove the ACL" verb="Remove" confirm={rule.principal} run={run}>
      <p>
        It {rule.deny ? 'denies' : 'allows'} "{rule.action}" on {resourceOf(rule)}.
      </p>
    </Dialog>
  );
}

import type { Right } from '@relevo/base/rights';
import { concernsRetention, retentionReductionText } from '@relevo/domain/retention-settings';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { asError } from '../api/call.ts';
import { useUrlQueryParams } from '../lib/router.ts';
import { settingValueForApi, humanReadableSettingSuffix } from '../lib/setting-values.ts';
import { DialogButton, Dialog, type DialogOutcome } from './dialog.tsx';
import { Checkbox, Field, UrlParamToggle, type FormFields } from './fields.tsx';
import { Badge } from './layout.tsx';
import { EmptyState, Notice, withCodeSpans } from './states.tsx';
import { Table } from './table.tsx';

interface Setting {
  readonly name: string;
  readonly value: string;
  readonly isDefault: boolean;
  readonly source?: string;
  readonly note?: string;
  /** The brokers on which another value is in effect. */
  readonly brokers?: readonly { readonly broker: number; readonly value: string }[];
  /** Why the setting cannot be edited in the console. */
  readonly fixed?: string | undefined;
}

type Alter = (changes: {
  set?: Record<string, string>;
  unset?: string[];
}) => Promise<object & Partial<Pick<DialogOutcome, 'warnings'>>>;

interface Props {
  readonly settings: readonly Setting[];
  readonly right: Right;
  readonly alter: Alter;
}

export function SettingsTable({ settings, right, alter }: Props): VNode {
  const showsAll = useUrlQueryParams()('changed') === '';
  return (
    <Table
      label="Settings"
      rows={settings.filter(({ isDefault }) => showsAll || !isDefault)}
      tools={<UrlParamToggle label="Only changed" param="changed" />}
      empty={
        settings.length === 0 ? (
          <EmptyState title="You may not see the settings">
            Ask an administrator for the right "describeConfigs".
          </EmptyState>
        ) : (
          <EmptyState title="All settings have their defaults" />
        )
      }
      columns={(column) => [
        {
          title: 'Setting',
          kind: 'prose',
          value: ({ name, note = '' }) => `${name} ${note}`,
          cell: ({ name, note = '' }) => (
            <>
              <code>{name}</code>
              <p>
                <small>{withCodeSpans(note)}</small>
              </p>
            </>
          ),
        },
        {
          title: 'Value',
          kind: 'prose',
          value: ({ value }) => value,
          cell: (row) => (
            <>
              {row.value === '' ? <i>none</i> : <code>{row.value}</code>}{' '}
              <small>{humanReadableSettingSuffix(row.name, row.value)}</small>
              {row.brokers?.map(({ broker, value }) => (
                <p key={broker}>
                  <small>
                    Broker {broker} has {value}
                  </small>
                </p>
              ))}
            </>
          ),
        },
        column.text('Source', sourceOf, (row) => (
          <Badge tone={row.isDefault ? 'plain' : 'info'}>{sourceOf(row)}</Badge>
        )),
        column.buttons((row) =>
          row.fixed ? (
            <small>{row.fixed}</small>
          ) : (
            <DialogButton label="Edit" rights={[right]}>
              <EditSetting key={row.name} setting={row} alter={alter} />
            </DialogButton>
          ),
        ),
      ]}
    />
  );
}

function EditSetting({
  setting: { name, value, isDefault, note },
  alter,
}: {
  setting: Setting;
  alter: Alter;
}): VNode {
  const [edited, setEdited] = useState({ typed: value, unsets: false });
  const run = async (fields: FormFields): Promise<DialogOutcome> => {
    const { warnings } = await alter(
      fields('unset')
        ? { unset: [name] }
        : { set: { [name]: settingValueForApi(name, fields('value')) } },
    );
    return { done: `Changed ${name}.`, warnings };
  };
  const { hint, loss } = edited.unsets
    ? { hint: undefined, loss: concernsRetention(name) ? 'The default may keep less' : undefined }
    : meaningOf(name, value, edited.typed);
  return (
    <Dialog
      title={name}
      verb="Save"
      run={run}
      confirm={loss && name}
      onEdit={(fields) => setEdited({ typed: fields('value'), unsets: fields('unset') !== '' })}
    >
      {note && <p>{withCodeSpans(note)}</p>}
      <p>
        It is now {value === '' ? <i>none</i> : <code>{value}</code>}{' '}
        {humanReadableSettingSuffix(name, value)}
      </p>
      <Field label="Value" name="value" defaultValue={edited.typed} hint={hint} />
      {!isDefault && <Checkbox label="Go back to the default instead" name="unset" />}
      {loss && <Notice tone="warning">{loss}. What is deleted does not come back.</Notice>}
    </Dialog>
  );
}

/** Says how a typed value is understood, and whether it keeps less than the value `before`. */
function meaningOf(
  name: string,
  before: string,
  typed: string,
): { hint: string | undefined; loss: string | undefined } {
  try {
    const after = settingValueForApi(name, typed);
    const unit = humanReadableSettingSuffix(name, after);
    return {
      hint: unit && `Understood as ${after} ${unit}.`,
      loss: retentionReductionText({ name, before, after }),
    };
  } catch (error) {
    return { hint: asError(error).message, loss: undefined };
  }
}

const sourceOf = ({ source, isDefault }: Setting): string =>
  source ?? (isDefault ? 'default' : 'changed');

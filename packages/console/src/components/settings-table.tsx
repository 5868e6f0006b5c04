import type { Right } from '@relevo/base/rights';
import type { VNode } from 'preact';
import { bytes, duration } from '../lib/format.ts';
import { useParams } from '../lib/router.ts';
import { Action, Dialog, type Outcome } from './dialog.tsx';
import { Check, Field, Toggle, type Fields } from './fields.tsx';
import { Badge } from './layout.tsx';
import { Empty, withCode } from './states.tsx';
import { Table } from './table.tsx';

interface Setting {
  readonly name: string;
  readonly value: string;
  readonly isDefault: boolean;
  readonly source?: string;
  readonly note?: string;
  /** Why the setting cannot be edited in the console. */
  readonly fixed?: string | undefined;
}

type Alter = (changes: {
  set?: Record<string, string>;
  unset?: string[];
}) => Promise<object & Partial<Pick<Outcome, 'warnings'>>>;

interface Props {
  readonly settings: readonly Setting[];
  readonly right: Right;
  readonly alter: Alter;
}

export function SettingsTable({ settings, right, alter }: Props): VNode {
  const showsAll = useParams()('changed') === '';
  return (
    <Table
      label="Settings"
      rows={settings.filter(({ isDefault }) => showsAll || !isDefault)}
      tools={<Toggle label="Only changed" param="changed" />}
      empty={
        settings.length === 0 ? (
          <Empty title="You may not see the settings">
            Ask an administrator for the right "describeConfigs".
          </Empty>
        ) : (
          <Empty title="All settings have their defaults" />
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
                <small>{withCode(note)}</small>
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
              <small>{readable(row)}</small>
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
            <Action label="Edit" rights={[right]}>
              <EditSetting setting={row} alter={alter} />
            </Action>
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
  const run = async (fields: Fields): Promise<Outcome> => {
    const { warnings } = await alter(
      fields('unset') ? { unset: [name] } : { set: { [name]: fields('value') } },
    );
    return { done: `Changed ${name}.`, warnings };
  };
  // Changing one of these settings can make the brokers delete records.
  const isDestructive = /(^|log\.)(retention\.(ms|bytes)|cleanup\.policy)$/.test(name);
  return (
    <Dialog title={name} verb="Save" run={run} confirm={isDestructive ? name : undefined}>
      {note && <p>{withCode(note)}</p>}
      {isDestructive && <p>Records that the new value does not keep are deleted for good.</p>}
      <Field label="Value" name="value" defaultValue={value} />
      {!isDefault && <Check label="Go back to the default instead" name="unset" />}
    </Dialog>
  );
}

const sourceOf = ({ source, isDefault }: Setting): string =>
  source ?? (isDefault ? 'default' : 'changed');

function readable({ name, value }: Setting): string {
  const number = Number(value);
  if (!(number >= 1_000 && number < Number.MAX_SAFE_INTEGER)) return '';
  if (name.endsWith('.ms')) return `(${duration(number)})`;
  return name.includes('.bytes') ? `(${bytes(number)})` : '';
}

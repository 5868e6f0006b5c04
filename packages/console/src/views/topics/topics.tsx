import type { TopicReplication } from '@relevo/domain/topic-replication';
import type { TopicTotals } from '@relevo/http-api/routes/topics';
import type { VNode } from 'preact';
import { callApi } from '../../api/call.ts';
import { describeRight, clusterRight, topicRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { DialogButton, Dialog, type DialogOutcome } from '../../components/dialog.tsx';
import {
  Field,
  optionalNumber,
  parseNameValuePairs,
  UrlParamToggle,
  type FormFields,
} from '../../components/fields.tsx';
import { Badge, Page } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatBytes, formatCount, UNKNOWN_VALUE_TEXT } from '../../lib/format.ts';
import { replicationText } from '../../lib/replicas.ts';
import { navigate, consoleUrlPathOf, useUrlQueryParams } from '../../lib/router.ts';
import { settingValueForApi, humanReadableSettingSuffix } from '../../lib/setting-values.ts';
import { DeletedTopics } from './deleted-topics.tsx';

export function Topics(): VNode {
  const query = useQuery('listTopics', {});
  const showsInternal = useUrlQueryParams()('internal') !== '';
  // The right to create a topic can depend on its name, so the dialog checks it.
  const create = (
    <DialogButton label="Create topic" kind="primary" rights={[]}>
      <CreateTopic />
    </DialogButton>
  );
  return (
    <Page title="Topics" actions={create}>
      <WhenLoaded query={query}>
        {({ topics }) => (
          <Table
            label="Topics"
            rows={topics.filter(({ internal }) => showsInternal || !internal)}
            tools={<UrlParamToggle label="Internal topics" param="internal" />}
            empty={
              <EmptyState title="No topics to show">
                A topic is a log of records. Choose "Create topic" to make one.
              </EmptyState>
            }
            columns={(column) => [
              column.link('Topic', (row) => row.name),
              column.text(
                'Health',
                (row) => row.offline + row.underReplicated + (row.replicationFactorMax ? 1 : 0),
                (row) => <TopicHealth {...row} />,
              ),
              column.figure('Partitions', (row) => row.partitions),
              {
                ...column.figure('Replicas', (row) => row.replicationFactor),
                cell: replicationText,
              },
              { ...column.figure('Records', (row) => row.records), cell: topicRecordCountText },
              { ...column.figure('Size', (row) => row.sizeBytes), cell: topicSizeText },
            ]}
          />
        )}
      </WhenLoaded>
      <DeletedTopics />
    </Page>
  );
}

export const topicRecordCountText = ({
  records,
  isUpperBound,
  uncountedPartitions,
}: TopicTotals): string =>
  uncountedPartitions > 0
    ? UNKNOWN_VALUE_TEXT
    : `${isUpperBound ? 'up to ' : ''}${formatCount(records)}`;

export const topicSizeText = ({ sizeBytes, uncountedPartitions }: TopicTotals): string =>
  uncountedPartitions > 0 ? UNKNOWN_VALUE_TEXT : formatBytes(sizeBytes);

export function TopicHealth({
  offline,
  underReplicated,
  replicationFactorMax,
}: TopicReplication & {
  offline: number;
  underReplicated: number;
}): VNode {
  if (offline > 0) return <Badge tone="bad">{formatCount(offline)} offline</Badge>;
  if (underReplicated > 0)
    return <Badge tone="warning">{formatCount(underReplicated)} under-replicated</Badge>;
  if (replicationFactorMax) return <Badge tone="warning">uneven replicas</Badge>;
  return <Badge tone="good">in sync</Badge>;
}

function CreateTopic(): VNode {
  const run = async (fields: FormFields): Promise<DialogOutcome> => {
    const name = fields('name');
    const settings = parseNameValuePairs(fields('settings')).map(
      ([setting, typed]) => [setting, settingValueForApi(setting, typed)] as const,
    );
    const right = topicRight('create', name);
    const { allowed } = await callApi('checkRights', { rights: [right, clusterRight('create')] });
    if (!allowed.includes(true)) throw new Error(`You need ${describeRight(right)}.`);
    const { warnings } = await callApi('createTopic', {
      name,
      partitions: optionalNumber(fields('partitions')),
      replicationFactor: optionalNumber(fields('replicas')),
      settings: Object.fromEntries(settings),
    });
    navigate(consoleUrlPathOf('topics', name));
    const understood = settings.map(([setting, value]) =>
      ` ${setting}=${value} ${humanReadableSettingSuffix(setting, value)}`.trimEnd(),
    );
    return { done: `Created ${name}.${understood.join(',')}`, warnings };
  };
  return (
    <Dialog title="Create a topic" verb="Create" run={run}>
      <Field
        label="Name"
        name="name"
        hint="Letters, digits, dots, dashes and underscores."
        required
      />
      <div class="fields">
        <Field label="Partitions" name="partitions" type="number" min={1} placeholder="Default" />
        <Field label="Replicas" name="replicas" type="number" min={1} placeholder="Default" />
      </div>
      <Field
        label="Settings"
        name="settings"
        rows={3}
        placeholder="cleanup.policy=compact"
        hint="Optional. One name=value in each line, such as retention.ms=7d."
      />
    </Dialog>
  );
}

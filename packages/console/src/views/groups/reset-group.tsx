import { timeMistakenForOffsetMs } from '@relevo/domain/mistaken-time';
import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { PreviewDialog } from '../../components/dialog.tsx';
import {
  Field,
  NUMBERS_PATTERN,
  parseNumbers,
  Select,
  type FormFields,
} from '../../components/fields.tsx';
import { Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatExactTime, plural, sum } from '../../lib/format.ts';

type Plan = HttpRouteOutput<'resetGroup'>;

const TARGETS = [
  ['earliest', 'The oldest record'],
  ['latest', 'The end'],
  ['timestamp', 'A time'],
  ['offset', 'An offset'],
  ['shiftBy', 'Back or ahead'],
] as const;

export function ResetGroupDialog({
  group,
  topics,
  hasMembers,
}: {
  group: string;
  topics: readonly string[];
  hasMembers: boolean;
}): VNode {
  const [target, setTarget] = useState('earliest');
  const [topic, setTopic] = useState('');
  const preview = async (fields: FormFields): Promise<Plan> => {
    const to = targetOf(fields);
    const topics = topic ? [{ topic, partitions: parseNumbers(fields('partitions')) }] : [];
    const plan = await callApi('resetGroup', { group, topics, to });
    if (target === 'offset') checkIsNoTime(Number(fields('value')), plan);
    return plan;
  };
  return (
    <PreviewDialog
      title="Reset offsets"
      verb="Reset"
      confirm={group}
      preview={preview}
      show={(plan) => <Preview {...plan} />}
      execute={(plan) => execute(group, plan)}
    >
      {hasMembers && (
        <Notice tone="warning">
          You can preview now. Stop the members of the group before you reset it.
        </Notice>
      )}
      <div class="fields">
        <Select
          label="Topic"
          name="topic"
          value={topic}
          onChange={setTopic}
          options={[['', 'All topics'], ...topics]}
        />
        {topic && (
          <Field
            label="Partitions"
            name="partitions"
            pattern={NUMBERS_PATTERN}
            placeholder="All, or 0, 3"
          />
        )}
      </div>
      <div class="fields">
        <Select
          label="Move to"
          name="target"
          value={target}
          onChange={setTarget}
          options={TARGETS}
        />
        {target === 'timestamp' && (
          <Field label="Local time" name="value" type="datetime-local" required />
        )}
        {target === 'offset' && (
          <Field label="Offset" name="value" type="number" min={0} required />
        )}
        {target === 'shiftBy' && (
          <Field label="Offsets" name="value" type="number" placeholder="-100 goes back" required />
        )}
      </div>
    </PreviewDialog>
  );
}

function Preview({ offsets }: Plan): VNode {
  const possible = offsets.filter(({ error }) => error === undefined);
  const again = sum(possible, ({ after, before = after }) => Math.max(0, before - after));
  const uncommitted = possible.filter(({ before }) => before === undefined).length;
  const skipped = sum(possible, ({ after, before = after }) => Math.max(0, after - before));
  return (
    <>
      <Notice tone="info">
        Counted by offsets, the group will read {plural(again, 'record')} again, and skip{' '}
        {formatCount(skipped)}.
        {uncommitted > 0 &&
          ` This leaves out ${plural(uncommitted, 'partition')} without a commit.`}
      </Notice>
      {possible.length < offsets.length && (
        <Notice tone="warning">
          {plural(offsets.length - possible.length, 'partition')} cannot be reset, so none will be.
        </Notice>
      )}
      <Table
        id="preview"
        label="Preview"
        rows={offsets}
        columns={(column) => [
          column.text('Topic', (row) => row.topic),
          column.text('Partition', (row) => row.partition),
          column.figure('Now', (row) => row.before),
          { title: 'After', kind: 'number', cell: (row) => row.error ?? formatCount(row.after) },
          ...(offsets.some(({ note }) => note) ? [column.prose('Note', (row) => row.note)] : []),
        ]}
      />
    </>
  );
}

function targetOf(fields: FormFields): HttpRouteInput<'resetGroup'>['to'] {
  const [target, value] = [fields('target'), fields('value')];
  if (target === 'earliest' || target === 'latest') return target;
  if (target === 'timestamp') return { timestamp: Date.parse(value) };
  return target === 'offset' ? { offset: Number(value) } : { shiftBy: Number(value) };
}

function checkIsNoTime(offset: number, { offsets }: Plan): void {
  // A plan moves an offset that is past the end of a log to that end.
  const highest = offsets.reduce((end, { after }) => Math.max(end, after), 0);
  const timeMs = timeMistakenForOffsetMs(offset, highest, Date.now());
  if (timeMs === undefined) return;
  throw new Error(
    `${offset} is past the end of the log, and looks like the time ${formatExactTime(timeMs)}. Under "Move to", choose "A time", or "The end" to skip everything.`,
  );
}

/** Moves the group to the offsets of the plan, unless its commits or the logs' bounds have outdated the plan. */
async function execute(group: string, plan: Plan): Promise<string | undefined> {
  const [refusal] = errorsIn(plan);
  if (refusal !== undefined) throw new Error(`No offset was moved: ${refusal}`);
  const offsets = plan.offsets.map(({ topic, partition, after: offset }) => ({
    topic,
    partition,
    offset,
  }));
  if (offsets.length === 0) return 'The group has no offsets to move.';
  const request = { group, to: { offsets } };
  if (movesOf(await callApi('resetGroup', request)) !== movesOf(plan)) return undefined;
  const errors = errorsIn(await callApi('resetGroup', { ...request, execute: true }));
  if (errors.length > 0)
    throw new Error(`${errors.length} of ${offsets.length} offsets were not moved: ${errors[0]}`);
  return `Moved ${plural(offsets.length, 'offset')}.`;
}

const errorsIn = ({ offsets }: Plan): string[] => offsets.flatMap(({ error }) => error ?? []);

const movesOf = ({ offsets }: Plan): string =>
  JSON.stringify(offsets.map(({ before, after }) => [before, after]));

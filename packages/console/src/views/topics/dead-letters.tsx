import type { Output } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { call } from '../../api/call.ts';
import { onTopic } from '../../api/rights.ts';
import { refresh, useQuery } from '../../api/use-query.ts';
import { Action, PreviewDialog } from '../../components/dialog.tsx';
import { Field, optionalNumber } from '../../components/fields.tsx';
import { Card } from '../../components/layout.tsx';
import { Empty, Loaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { plural, sum, time } from '../../lib/format.ts';
import { recordPath } from '../../lib/router.ts';

type Failure = Output<'listDeadLetters'>['errors'][number];

/** The dead letters in a topic: those of one queue or group, or of all. */
export function DeadLetters({ topic, group }: { topic: string; group?: string }): VNode {
  // Each answer is a scan of the topic, so it is not repeated unasked.
  const query = useQuery('listDeadLetters', { topic, group }, 0);
  return (
    <Loaded query={query}>
      {({ errors, isComplete }) => (
        <>
          {!isComplete && (
            <Notice tone="warning">Only a part of the topic was read, so there may be more.</Notice>
          )}
          {errors.length === 0 && (
            <Empty title="No dead letters wait here">
              Records that a queue or a consumer gives up on and puts into {topic} appear here,
              until they are sent back.
            </Empty>
          )}
          {[...new Set(errors.map((error) => error.group))].map((owner, index) => (
            <Failures
              key={owner}
              id={`errors${index}`}
              topic={topic}
              group={owner}
              failures={errors.filter((error) => error.group === owner)}
            />
          ))}
          <div class="actions">
            <button onClick={refresh}>Refresh</button>
          </div>
        </>
      )}
    </Loaded>
  );
}

function Failures({
  id,
  topic,
  group,
  failures,
}: {
  id: string;
  topic: string;
  group: string;
  failures: readonly Failure[];
}): VNode {
  const origins = [...new Set(failures.map((failure) => failure.topic))];
  return (
    <Card
      title={`${plural(
        sum(failures, (row) => row.count),
        'dead letter',
      )} of ${group || 'consumers without a group'}`}
      actions={
        <Action
          label="Send back"
          kind="primary"
          rights={origins.map((origin) => onTopic('write', origin))}
        >
          <SendBack topic={topic} group={group} />
        </Action>
      }
    >
      <Table
        id={id}
        label="Errors"
        rows={failures}
        columns={(column) => [
          column.prose('Error', (row) => row.error),
          column.figure('Count', (row) => row.count),
          column.link('Topic', (row) => row.topic),
          column.figure('First', (row) => row.firstMs, time),
          column.figure('Last', (row) => row.lastMs, time),
          {
            title: 'Examples',
            cell: (row) =>
              row.examples.slice(0, 3).map((at) => (
                <a class="example" href={recordPath({ topic, ...at })}>
                  {at.partition}/{at.offset}
                </a>
              )),
          },
        ]}
      />
    </Card>
  );
}

function SendBack({ topic, group }: { topic: string; group: string }): VNode {
  return (
    <PreviewDialog<Output<'redriveDeadLetters'>>
      title="Send dead letters back"
      verb="Send back"
      run={(fields, execute) =>
        call('redriveDeadLetters', {
          topic,
          group,
          limit: optionalNumber(fields('limit')),
          execute,
        })
      }
      show={({ topics, isComplete }) => (
        <>
          <Table
            id="preview"
            label="Preview"
            rows={topics}
            empty={<Empty title="Nothing is left to send back" />}
            columns={(column) => [
              column.text('To topic', (row) => row.topic),
              column.figure('Records', (row) => row.count),
            ]}
          />
          {!isComplete && <Notice tone="info">There may be more than these.</Notice>}
        </>
      )}
      done={({ topics, isComplete }) =>
        `Sent ${plural(
          sum(topics, (row) => row.count),
          'record',
        )} back.${isComplete ? '' : ' There may be more.'}`
      }
    >
      <p>
        Each is written once to the partition that it came from, as a new record. Other readers of
        that topic see it too.
      </p>
      <Field label="At most" name="limit" type="number" min={1} placeholder="All" />
    </PreviewDialog>
  );
}

import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { CommandSnippet } from '../../components/command.tsx';
import { Badge, Card, StateBadge, Stats } from '../../components/layout.tsx';
import { EmptyState, WhenLoaded, Notice } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import {
  formatBytes,
  formatCount,
  formatDuration,
  plural,
  sum,
  UNKNOWN_VALUE_TEXT,
} from '../../lib/format.ts';

type Topic = HttpRouteOutput<'describeMirror'>['topics'][number];

const LIST_EVERY_MS = 10_000;
const known = (lag: number): number | undefined => (lag < 0 ? undefined : lag);

export function Mirrors(): VNode {
  const none = (
    <EmptyState title="No mirrors yet">
      A mirror copies topics from Kafka or Relevo, with their offsets. See{' '}
      <CommandSnippet>relevo mirror create --help</CommandSnippet>.
    </EmptyState>
  );
  return (
    <WhenLoaded query={useQuery('listMirrors', {}, LIST_EVERY_MS)}>
      {({ mirrors }) =>
        mirrors.length === 0 ? none : mirrors.map(({ name }) => <Mirror key={name} name={name} />)
      }
    </WhenLoaded>
  );
}

function Mirror({ name }: { name: string }): VNode {
  return (
    <WhenLoaded query={useQuery('describeMirror', { mirror: name })}>
      {(mirror) => (
        <Card title={name} actions={<code>{mirror.bootstrap.join(', ')}</code>}>
          {mirror.problems.map((text) => (
            <Notice tone="bad">{text}</Notice>
          ))}
          {mirror.warnings.map((text) => (
            <Notice tone="warning">{text}</Notice>
          ))}
          <Stats
            of={{
              State: <StateBadge name={mirror.state} />,
              Lag: formatCount(known(mirror.lag)),
              Rate: `${formatBytes(mirror.bytesPerSecond)}/s`,
              'Time left': mirror.lag === 0 ? 'none' : formatDuration(mirror.timeLeftMs),
            }}
          />
          <Table
            id={name}
            label={`Topics of ${name}`}
            rows={mirror.topics}
            empty={<EmptyState title="No topics yet" />}
            columns={(column) => [
              column.link('Topic', (row) => row.name),
              column.text(
                'State',
                (row) => row.state,
                (row) =>
                  row.state === 'stopped' ? (
                    <Badge tone="bad">stopped</Badge>
                  ) : (
                    <StateBadge name={row.state} />
                  ),
              ),
              { title: 'Progress', cell: progressOf },
              column.figure('Lag', (row) => known(row.lag)),
              column.figure('A failover cuts', (row) => known(row.failoverCut ?? -1)),
              column.prose('Problems', problemsOf),
            ]}
          />
        </Card>
      )}
    </WhenLoaded>
  );
}

function progressOf({ lag, state, partitions }: Topic): VNode | string {
  if (lag < 0 || state === 'deleted' || state === 'stopped') return UNKNOWN_VALUE_TEXT;
  const copied = sum(partitions, (one) => one.endOffset - one.startOffset);
  return <progress aria-label="Copied" value={lag === 0 ? 1 : copied / (copied + lag)} />;
}

function problemsOf({ problem, stranded, partitions }: Topic): string {
  const skipped = sum(partitions, (one) => one.skipped);
  const texts = [
    problem,
    skipped > 0 && `the source deleted ${plural(skipped, 'unread offset')}`,
    stranded > 0 && `${plural(stranded, 'offset')} left behind at the source`,
  ];
  return texts.filter(Boolean).join('; ');
}

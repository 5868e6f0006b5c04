import { AUDIT_TOPIC, type AuditEvent } from '@relevo/domain/audit-event';
import type { ApiRecord } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { describeRight } from '../../api/rights.ts';
import { useQuery } from '../../api/use-query.ts';
import { Badge } from '../../components/layout.tsx';
import type { Tone } from '../../components/props.ts';
import { EmptyState, WhenLoaded } from '../../components/states.tsx';
import { Table } from '../../components/table.tsx';
import { formatCount, formatTime } from '../../lib/format.ts';
import { consoleUrlPathOf, recordPageUrlPath } from '../../lib/router.ts';

const EVENTS_MAX = 1_000;
const DETAILS_LENGTH_MAX = 200;
const KINDS: Readonly<Record<string, readonly [label: string, tone: Tone]>> = {
  login: ['login', 'plain'],
  loginFailed: ['failed login', 'bad'],
  denied: ['denied', 'bad'],
  wouldDeny: ['would be denied', 'warning'],
  change: ['change', 'info'],
  dropped: ['events lost', 'warning'],
} satisfies Record<AuditEvent['kind'], [string, Tone]>;

export function AuditLog(): VNode {
  return (
    <WhenLoaded query={useQuery('listTopics', {}, 5_000)}>
      {({ topics }) => {
        const log = topics.find(({ name }) => name === AUDIT_TOPIC);
        return log ? <Events partitions={log.partitions} /> : <NoEvents />;
      }}
    </WhenLoaded>
  );
}

function NoEvents(): VNode {
  return (
    <EmptyState title="The audit log is empty">
      With security on, it records logins, refusals and changes.
    </EmptyState>
  );
}

function Events({ partitions }: { partitions: number }): VNode {
  const query = useQuery('readRecords', {
    topic: AUDIT_TOPIC,
    from: `-${Math.floor(EVENTS_MAX / partitions)}`,
    limit: EVENTS_MAX,
    values: 'text',
  });
  const labelOf = ({ kind }: AuditEvent): string => KINDS[kind]?.[0] ?? kind;
  return (
    <WhenLoaded query={query}>
      {({ records }) => (
        <Table
          label="Recent events"
          rows={eventsIn(records)}
          empty={<NoEvents />}
          tools={
            <a class="actions" href={consoleUrlPathOf('topics', AUDIT_TOPIC, 'search')}>
              Search the whole log
            </a>
          }
          columns={(column) => [
            column.text(
              'Time',
              (row) => row.timeMs,
              (row) => <a href={row.path}>{formatTime(row.timeMs)}</a>,
            ),
            column.text('Event', labelOf, (row) => (
              <Badge tone={KINDS[row.kind]?.[1] ?? 'plain'}>
                {labelOf(row)}
                {row.count > 1 && ` × ${formatCount(row.count)}`}
              </Badge>
            )),
            column.text('User', (row) => row.user),
            column.text('Host', (row) => row.host),
            column.text('Operation', (row) => row.operation),
            column.prose('Details', detailsOf),
          ]}
        />
      )}
    </WhenLoaded>
  );
}

/** Parses audit events, newest first. An event that was stored twice is listed once. */
function eventsIn(records: readonly ApiRecord[]): (AuditEvent & { path: string })[] {
  const events = records.map((record) => ({
    ...(JSON.parse(String(record.value)) as AuditEvent),
    path: recordPageUrlPath(record),
  }));
  return [...new Map(events.map((event) => [event.id, event])).values()].sort(
    (a, b) => b.timeMs - a.timeMs,
  );
}

function detailsOf({ error, right, details }: AuditEvent): string {
  const all = [error, right && `lacks ${describeRight(right)}`, summaryOf(details)]
    .filter(Boolean)
    .join('; ');
  return all.length > DETAILS_LENGTH_MAX ? `${all.slice(0, DETAILS_LENGTH_MAX)}…` : all;
}

/** Summarizes an event's details, without empty arguments and unset flags. Its row links to the full event. */
function summaryOf(details: unknown): string {
  if (Array.isArray(details)) return details.map(summaryOf).join(', ');
  if (typeof details === 'string' || typeof details === 'number' || details === true)
    return String(details);
  return Object.entries(details ?? {})
    .map(([name, value]) => [name, summaryOf(value)])
    .filter(([, summary]) => summary !== '')
    .map((pair) => pair.join(': '))
    .join(' · ');
}

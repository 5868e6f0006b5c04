import type { VNode } from 'preact';
import { useQuery } from '../../api/use-query.ts';
import { Badge, NameLink, Page, State } from '../../components/layout.tsx';
import { Empty, Loaded, MissingBrokers } from '../../components/states.tsx';
import { figure, Table, text } from '../../components/table.tsx';
import { duration, plural, trend } from '../../lib/format.ts';

const TOPICS_SHOWN = 3;

export function Groups(): VNode {
  return (
    <Page title="Groups">
      <Loaded query={useQuery('listGroups', {})}>
        {({ groups, missingBrokers }) => (
          <>
            <MissingBrokers ids={missingBrokers} />
            <Table label="Groups" rows={groups}
              empty={<Empty title="No groups to show">A group appears when its first consumer joins: <code>relevo consume TOPIC --group NAME</code></Empty>}
              columns={[
                text('Group', (row) => row.group, (row) => <NameLink to="groups" name={row.group} />),
                text('State', (row) => (row.stalls > 0 ? 'stalled' : row.state), (row) => row.stalls > 0 ? <Badge tone="bad">{row.stalls} stalled</Badge> : <State name={row.state} />),
                text('Topics', (row) => row.topics.join(' '), ({ topics }) => topics.length > TOPICS_SHOWN ? plural(topics.length, 'topic') : topics.join(', ')),
                figure('Members', (row) => row.members),
                figure('Lag', (row) => row.lag),
                figure('Lag in time', (row) => row.lagMs, duration),
                figure('Trend', (row) => row.lagPerSecond, trend),
                figure('Caught up in', (row) => row.caughtUpInMs, duration),
              ]} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

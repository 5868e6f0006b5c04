/** What a view shows when it is empty, loading, failed or forbidden. */
import { NO_BROKER } from '@relevo/base/ids';
import type { Right } from '@relevo/base/rights';
import { type ComponentChildren, type VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { OutageContext, type Outage } from '../api/outage.ts';
import { describeRight, useHasRight } from '../api/rights.ts';
import { refreshQueries, type ApiQueryState } from '../api/use-query.ts';
import { formatTime } from '../lib/format.ts';
import { CommandSnippet, TextWithCliConnection } from './command.tsx';
import type { ChildrenProps, Tone } from './props.ts';
import { FactsOf, outageOfQuery, QueriesContext } from './facts.tsx';

export function EmptyState({ title, children }: ChildrenProps & { title: string }): VNode {
  return (
    <div class="empty">
      <strong>{title}</strong>
      <div>{children}</div>
    </div>
  );
}

export function Notice({ tone, children }: ChildrenProps & { tone: Tone }): VNode {
  return (
    <p class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <TextWithCliConnection>{children}</TextWithCliConnection>
    </p>
  );
}

export const withCodeSpans = (note: string): ComponentChildren =>
  note
    .split('`')
    .map((part, index) => (index % 2 === 0 ? part : <CommandSnippet>{part}</CommandSnippet>));

export function OutageNotice({ error, sinceMs }: Outage): VNode {
  return (
    <Notice tone="warning">
      <span class="stale">
        This is the last known state{sinceMs && `, as of ${formatTime(sinceMs)}`}.
      </span>{' '}
      {error.message}
    </Notice>
  );
}

export function WhenLoaded<Data>({
  query,
  children,
}: {
  query: ApiQueryState<Data>;
  children: (data: Data) => ComponentChildren;
}): VNode {
  const { data, answeredMs, error, isSnapshot } = query;
  // What an enclosing page or view says about the age of the facts is not repeated.
  const outage = useContext(OutageContext);
  const own = outageOfQuery(query, outage);
  const isDated = useContext(QueriesContext).some((outer) => outer.isSnapshot);
  if (data !== undefined) {
    return (
      <>
        {own && own !== outage && <OutageNotice {...own} />}
        <FactsOf query={query}>{children(data)}</FactsOf>
        {isSnapshot && !isDated && (
          <p class="as-of">
            <small>As of {formatTime(answeredMs)}</small>{' '}
            <button type="button" onClick={refreshQueries}>
              Refresh
            </button>
          </p>
        )}
      </>
    );
  }
  if (error === undefined)
    return (
      <div class="empty loading" role="status" aria-busy="true">
        Loading…
      </div>
    );
  return (
    <div class="empty" role="alert">
      <strong>This could not be loaded</strong>
      <div>
        <TextWithCliConnection>{error.message}</TextWithCliConnection>
      </div>
      <button type="button" onClick={refreshQueries}>
        Try again
      </button>
    </div>
  );
}

/** Renders its children, and so sends their requests, only if the user has the right. */
export function RequireRight({ right, children }: ChildrenProps & { right: Right }): VNode {
  const refusal = (
    <EmptyState title="You may not see this">
      Ask an administrator for {describeRight(right)}.
    </EmptyState>
  );
  return <WhenLoaded query={useHasRight(right)}>{(may) => (may ? children : refusal)}</WhenLoaded>;
}

export function MissingBrokers({ ids }: { ids: readonly number[] }): VNode | null {
  if (ids.length === 0) return null;
  const silent = ids.filter((id) => id !== NO_BROKER);
  const reasons = [
    ...(silent.length > 0 ? [`no answer from broker ${silent.join(', ')}`] : []),
    ...(silent.length < ids.length ? ['some entries have no coordinator'] : []),
  ];
  return <Notice tone="warning">This list may be incomplete: {reasons.join(', and ')}.</Notice>;
}

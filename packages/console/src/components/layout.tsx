import { Fragment, type ComponentChildren, type VNode } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { OutageContext } from '../api/outage.ts';
import { useClusterName } from '../api/rights.ts';
import type { ApiQueryState } from '../api/use-query.ts';
import { formatDuration } from '../lib/format.ts';
import { escapeHiddenCharacters } from '../lib/visible.ts';
import { FactsOf } from './facts.tsx';
import type { ChildrenProps, Tone } from './props.ts';
import { OutageNotice } from './states.tsx';

interface PageProps extends ChildrenProps {
  readonly title: string;
  /** The breadcrumb links to this page's parent pages. */
  readonly above?: readonly (readonly [label: string, path: string])[];
  /** The query that `status` and `actions` come from. While it fails, the age of its last answer is shown instead. */
  readonly query?: ApiQueryState<unknown>;
  readonly status?: ComponentChildren;
  readonly actions?: ComponentChildren;
}

export function Page({
  title,
  above = [],
  query = {},
  status,
  actions,
  children,
}: PageProps): VNode {
  useTitle(title);
  const outage = useContext(OutageContext);
  const failedMs = query.error && query.answeredMs;
  const sinceMs = Math.min(outage?.sinceMs ?? Infinity, failedMs ?? Infinity);
  return (
    <>
      <header class="page-head">
        {above.map(([label, path]) => (
          <a class="crumb" href={path}>
            {label}
          </a>
        ))}
        <h1>{title}</h1>
        {outage || failedMs ? <Age sinceMs={sinceMs} /> : status}
        <div class="actions">
          <FactsOf query={query}>{actions}</FactsOf>
        </div>
      </header>
      {outage && <OutageNotice {...outage} />}
      {children}
    </>
  );
}

/** Sets the title of the browser's tab. Before the login, the broker's address stands for the cluster. */
export function useTitle(title: string): void {
  const cluster = useClusterName() ?? location.host;
  useEffect(
    () => void (document.title = `${escapeHiddenCharacters(title)} · ${cluster} · Relevo`),
    [title, cluster],
  );
}

function Age({ sinceMs }: { sinceMs: number }): VNode {
  const [nowMs, setNowMs] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNowMs(Date.now()), 1_000);
    return () => clearInterval(timer);
  }, []);
  return (
    <Badge tone="warning">
      Last known state
      {Number.isFinite(sinceMs) && `, ${formatDuration(Math.max(0, nowMs - sinceMs))} old`}
    </Badge>
  );
}

interface TabsProps {
  readonly base: string;
  /** The URL path segment of the selected tab. Default: the first tab. */
  readonly current: string | undefined;
  readonly tabs: Readonly<Record<string, VNode>>;
  /** URL path segments for those tabs whose segment is not derived from their label. */
  readonly paths?: Readonly<Record<string, string>>;
}

export function Tabs({ base, current, tabs, paths }: TabsProps): VNode {
  const labels = Object.keys(tabs);
  const slug = (label: string): string =>
    paths?.[label] ?? label.toLowerCase().replaceAll(' ', '-');
  const shown = labels.find((label) => slug(label) === current) ?? labels[0] ?? '';
  return (
    <>
      <nav class="tabs" aria-label="Tabs">
        {labels.map((label) => (
          <a href={`${base}/${slug(label)}`} aria-current={label === shown && 'page'}>
            {label}
          </a>
        ))}
      </nav>
      <Fragment key={shown}>{tabs[shown]}</Fragment>
    </>
  );
}

export function Card({
  title,
  actions,
  children,
}: ChildrenProps & { title: string; actions?: ComponentChildren }): VNode {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </section>
  );
}

export function Stats({ of }: { of: Readonly<Record<string, ComponentChildren>> }): VNode {
  return (
    <dl class="stats">
      {Object.entries(of).map(([label, value]) => (
        <div>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A good state that is out of date is shown as past, because green means "now". */
export function Badge({ tone = 'plain', children }: ChildrenProps & { tone?: Tone }): VNode {
  if (useContext(OutageContext) && tone === 'good')
    return <span class="badge plain">was {children}</span>;
  return <span class={`badge ${tone}`}>{children}</span>;
}

const TONES: Readonly<Record<string, Tone>> = {
  stable: 'good',
  running: 'good',
  connected: 'good',
  accepted: 'good',
  done: 'good',
  forgotten: 'warning',
  committed: 'good',
  mirroring: 'good',
  promoting: 'info',
  held: 'info',
  delayed: 'warning',
  open: 'warning',
  offline: 'warning',
  'partitions offline': 'bad',
  paused: 'warning',
  retrying: 'warning',
  lost: 'bad',
  stalled: 'bad',
  blocked: 'bad',
  failed: 'bad',
  deleted: 'bad',
  aborted: 'bad',
};

export function StateBadge({ name }: { name: string }): VNode {
  const words = name.replace(/(?<=[a-z])[A-Z]/g, ' $&').toLowerCase();
  return <Badge tone={TONES[words] ?? 'plain'}>{words}</Badge>;
}

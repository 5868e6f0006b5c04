/** Tells components which queries their facts come from, and whether those are out of date. */
import { createContext, type ComponentChildren, type VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { OutageContext, type Outage } from '../api/outage.ts';
import type { ApiQueryState } from '../api/use-query.ts';

/** Answers whose ages differ by less than this count as equally old. */
const SAME_AGE_MS = 15_000;

/** The queries of the enclosing page and views, the outermost first. */
export const QueriesContext = createContext<readonly ApiQueryState<unknown>[]>([]);

export function FactsOf({
  query,
  children,
}: {
  query: ApiQueryState<unknown>;
  children: ComponentChildren;
}): VNode {
  const outage = outageOfQuery(query, useContext(OutageContext));
  return (
    <QueriesContext.Provider value={[...useContext(QueriesContext), query]}>
      <OutageContext.Provider value={outage}>{children}</OutageContext.Provider>
    </QueriesContext.Provider>
  );
}

/** Returns the outage around a query, unless the query has failed alone, or has a much older answer from the cache. */
export function outageOfQuery(
  { error, answeredMs, isSnapshot }: ApiQueryState<unknown>,
  around: Outage | undefined,
): Outage | undefined {
  if (around === undefined) return error && { error, sinceMs: answeredMs };
  const isOlder = (answeredMs ?? Infinity) < (around.sinceMs ?? 0) - SAME_AGE_MS;
  return isOlder && !isSnapshot ? { ...around, sinceMs: answeredMs } : around;
}

/** The URL is the state of a view: its path names the view and the tab, and its query has the filters. */
import { ObservableValue, useObservableValue } from './observable-value.ts';

const current = new ObservableValue(new URL(location.href));

/** Handles link clicks without a page load, which would fail if the broker that served the page is down. */
export function startRouter(): void {
  addEventListener('popstate', () => current.set(new URL(location.href)));
  addEventListener('click', (event) => {
    const link = event.target instanceof Element ? event.target.closest('a') : null;
    const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
    if (link?.origin !== location.origin || link.hash !== '' || !isPlain) return;
    event.preventDefault();
    navigate(link.href);
    if (link.closest('.tabs') === null) scrollTo(0, 0);
  });
}

export function navigate(to: string): void {
  history.pushState(null, '', to);
  current.set(new URL(location.href));
}

/** Changes URL parameters; an empty value removes one. With `isStep`, the back button undoes the change. */
export function setUrlParams(changes: Readonly<Record<string, string>>, isStep = false): void {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(changes)) {
    if (value === '') url.searchParams.delete(name);
    else url.searchParams.set(name, value);
  }
  history[isStep && url.href !== location.href ? 'pushState' : 'replaceState'](null, '', url);
  current.set(url);
}

/** Returns a getter for the URL's query parameters. It gives an empty string for a missing one. */
export function useUrlQueryParams(): (name: string) => string {
  const { searchParams } = useObservableValue(current);
  return (name) => searchParams.get(name) ?? '';
}

export function usePath(): string[] {
  const parts = useObservableValue(current).pathname.split('/').filter(Boolean);
  try {
    return parts.map(decodeURIComponent);
  } catch {
    return parts;
  }
}

export const consoleUrlPathOf = (...parts: readonly (string | number)[]): string =>
  `/${parts.map(encodeURIComponent).join('/')}`;

export const recordPageUrlPath = (at: {
  topic: string;
  partition: number;
  offset: number;
}): string => consoleUrlPathOf('topics', at.topic, 'records', at.partition, at.offset);

export const schemaPageUrlPath = (at: { subject: string; version: number }): string =>
  `${consoleUrlPathOf('registry', at.subject)}?version=${at.version}`;

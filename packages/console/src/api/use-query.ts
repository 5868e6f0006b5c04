import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import { useLayoutEffect, useState } from 'preact/hooks';
import { ObservableValue, useObservableValue } from '../lib/observable-value.ts';
import { ApiError, asError, callApi, isForbidden, isRetriable, sleep } from './call.ts';
import { storedBearerToken } from './credentials.ts';
import { QUIET_MS } from './outage.ts';
import type { ApiRouteName } from './routes.ts';

const RETRY_MS = 500;
/** The last answer counts as out of date when the next one has been awaited for this long. */
const SLOW_MS = 10_000;
const SLOW = new Error('The broker is slow to answer.');
const ANSWERS_MAX = 50;

/** The state of an API request. It is loading if neither field is set. After an error, `data` is the last answer. */
export interface ApiQueryState<Data> {
  readonly data?: Data | undefined;
  /** When `data` arrived, by the browser's clock. */
  readonly answeredMs?: number | undefined;
  readonly error?: Error | undefined;
  /** Whether `data` stays as it is, because the query is not polled any more. */
  readonly isSnapshot?: boolean;
  /** Asks again at once, and resolves when the new answer is set. */
  readonly reload?: () => Promise<void>;
}

export const isQueryNotFound = ({ error }: ApiQueryState<unknown>): boolean =>
  error instanceof ApiError && error.status === 404;

/** Caches recent answers, so that a view that the user returns to shows its data at once. */
const answers = new Map<string, ApiQueryState<unknown>>();
/** The requests in flight. Components that make the same query share one. */
const running = new Map<string, { answer: Promise<unknown>; startMs: number }>();
const generation = new ObservableValue(0);
storedBearerToken.subscribe(() => answers.clear());

/** Makes every query on the screen ask again. */
export function refreshQueries(): void {
  running.clear();
  generation.set(generation.value + 1);
}

/**
 * Polls an API route every `everyMs` (0: once) while the tab is visible, until an answer `isFinal`.
 * Does nothing if `input` is undefined.
 */
export function useQuery<Route extends ApiRouteName>(
  name: Route,
  input: HttpRouteInput<Route> | undefined,
  everyMs = 3_000,
  isFinal: (data: HttpRouteOutput<Route>) => boolean = () => everyMs === 0,
): ApiQueryState<HttpRouteOutput<Route>> {
  const key = JSON.stringify([name, input, useObservableValue(storedBearerToken)]);
  const [state, setState] = useState<ApiQueryState<unknown> & { key: string }>({ key: '' });

  useLayoutEffect(() => {
    let isWanted = true;
    const poll = async (given: HttpRouteInput<Route>): Promise<void> => {
      let failingSinceMs: number | undefined;
      while (isWanted) {
        const startMs = performance.now();
        try {
          const answer = await shared(key, () => callApi(name, given));
          if (isWanted) setState({ key, ...answer });
          failingSinceMs = undefined;
          if (isFinal(answer.data)) return;
          // A cluster that answers slowly is asked less often.
          await sleep(Math.min(everyMs + 4 * (performance.now() - startMs), 4 * everyMs));
        } catch (error) {
          failingSinceMs ??= startMs;
          const willPass = isRetriable(error);
          const isQuiet = willPass && performance.now() - failingSinceMs < QUIET_MS;
          if (!willPass) answers.delete(key);
          if (isWanted && !isQuiet) setState({ key, ...answers.get(key), error: asError(error) });
          if (isForbidden(error) || (everyMs === 0 && !willPass)) return;
          await sleep(isQuiet ? RETRY_MS : QUIET_MS);
        }
        while (isWanted && document.hidden) await sleep(RETRY_MS);
      }
    };
    if (input !== undefined) void poll(input);
    return () => void (isWanted = false);
  }, [key, everyMs, useObservableValue(generation)]);

  const query = (state.key === key ? state : (answers.get(key) ?? {})) as ApiQueryState<
    HttpRouteOutput<Route>
  >;
  if (input === undefined || query.data === undefined) return query;
  // The heartbeat renders every page again, so a slow answer is noticed without a timer.
  const isSlow = performance.now() - (running.get(key)?.startMs ?? Infinity) > SLOW_MS;
  return {
    ...query,
    error: query.error ?? (isSlow ? SLOW : undefined),
    isSnapshot: isFinal(query.data),
    async reload() {
      // A request that is in flight may have been answered before the change that matters.
      running.delete(key);
      setState({ key, ...(await shared(key, () => callApi(name, input))) });
    },
  };
}

async function shared<Data>(
  key: string,
  request: () => Promise<Data>,
): Promise<{ data: Data; answeredMs: number }> {
  const asked = running.get(key) ?? {
    answer: request().finally(() => running.delete(key)),
    startMs: performance.now(),
  };
  running.set(key, asked);
  const query = { data: (await asked.answer) as Data, answeredMs: Date.now() };
  answers.delete(key);
  answers.set(key, query);
  for (const old of [...answers.keys()].slice(0, -ANSWERS_MAX)) answers.delete(old);
  return query;
}

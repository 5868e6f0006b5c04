import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import { createContext } from 'preact';
import { useContext, useLayoutEffect, useState } from 'preact/hooks';
import { ObservableValue, useObservableValue } from '../lib/observable-value.ts';
import { ApiError, asError, callApi, isForbidden, isRetriable, sleep } from './call.ts';
import { storedBearerToken } from './credentials.ts';
import type { ApiRouteName } from './routes.ts';

const RETRY_MS = 500;
/** Retriable errors are hidden for this long, so that a failover shows no error. */
const QUIET_MS = 4_000;
const ANSWERS_MAX = 50;

/** The state of an API request. It is loading if neither field is set. After an error, `data` is the last answer. */
export interface ApiQueryState<Data> {
  readonly data?: Data | undefined;
  /** When `data` arrived, by the browser's clock. */
  readonly answeredMs?: number | undefined;
  readonly error?: Error | undefined;
}

/** The heartbeat's error while no broker answers. It marks all polled data as old, without waiting for each query to fail. */
export const BrokerOutageReactContext = createContext<Error | undefined>(undefined);

export const isQueryNotFound = ({ error }: ApiQueryState<unknown>): boolean =>
  error instanceof ApiError && error.status === 404;

/** Caches recent answers, so that a view that the user returns to shows its data at once. */
const answers = new Map<string, ApiQueryState<unknown>>();
/** The requests in flight. Components that make the same query share one. */
const running = new Map<string, Promise<unknown>>();
const generation = new ObservableValue(0);
storedBearerToken.subscribe(() => answers.clear());

/** Makes every query on the screen ask again. */
export function refreshQueries(): void {
  running.clear();
  generation.set(generation.value + 1);
}

/** Polls an API route every `everyMs` (0: once) while the tab is visible. Does nothing if `input` is undefined. */
export function useQuery<Route extends ApiRouteName>(
  name: Route,
  input: HttpRouteInput<Route> | undefined,
  everyMs = 3_000,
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
          if (everyMs === 0) return;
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
  const outage = useContext(BrokerOutageReactContext);
  return outage && input !== undefined && everyMs > 0 ? { ...query, error: outage } : query;
}

async function shared(
  key: string,
  request: () => Promise<unknown>,
): Promise<ApiQueryState<unknown>> {
  const answer = running.get(key) ?? request().finally(() => running.delete(key));
  running.set(key, answer);
  const query = { data: await answer, answeredMs: Date.now() };
  answers.delete(key);
  answers.set(key, query);
  for (const old of [...answers.keys()].slice(0, -ANSWERS_MAX)) answers.delete(old);
  return query;
}

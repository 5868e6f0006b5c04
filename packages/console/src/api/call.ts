import type { HttpRouteInput, HttpRouteOutput, HttpProblemDetails } from '@relevo/http-api/api';
import {
  brokerCount,
  currentBroker,
  switchToNextBroker,
  type ConsoleBrokerTarget,
} from './brokers.ts';
import { storedBearerToken, usesCertificate } from './credentials.ts';
import { CONSOLE_API_ROUTES, type ApiRouteName } from './routes.ts';

const HEARTBEAT_TIMEOUT_MS = 5_000;
const TIMEOUT_MS = 60_000;
/** The routes besides GET that are safe to retry. */
const HARMLESS: readonly ApiRouteName[] = [
  'checkRights',
  'checkSchema',
  'searchRecords',
  'createSession',
  'deleteSession',
];

export class ApiError extends Error {
  readonly status: number;
  readonly retriable: boolean;

  constructor({
    status,
    detail,
    retriable,
  }: Pick<HttpProblemDetails, 'status' | 'detail' | 'retriable'>) {
    super(detail);
    this.status = status;
    this.retriable = retriable;
  }
}

interface Options {
  readonly signal?: AbortSignal;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

/** Calls a route. If the broker does not answer, the others are tried, unless that could make a change twice. */
export async function callApi<Route extends ApiRouteName>(
  name: Route,
  input: HttpRouteInput<Route>,
  options: Options = {},
): Promise<HttpRouteOutput<Route>> {
  const mayRepeat =
    CONSOLE_API_ROUTES[name][0] === 'GET' ||
    HARMLESS.includes(name) ||
    options.headers?.['Idempotency-Key'] !== undefined;
  for (let tries = mayRepeat ? brokerCount() : 1; tries > 0; tries--) {
    const line = currentBroker();
    const late = AbortSignal.timeout(
      name === 'describeSession' ? HEARTBEAT_TIMEOUT_MS : TIMEOUT_MS,
    );
    try {
      const response = await sendHttpRequestToBroker(line, name, input, {
        ...options,
        signal: either(late, options.signal),
      });
      return (await response.json()) as HttpRouteOutput<Route>;
    } catch (error) {
      if (error instanceof ApiError || options.signal?.aborted) throw error;
      switchToNextBroker(line);
    }
  }
  throw new ApiError({
    status: 503,
    retriable: mayRepeat,
    detail: mayRepeat
      ? 'No broker answers. Check that the cluster runs, and that this computer can reach it.'
      : 'The broker did not answer, so the change may or may not have been made. Check before you try again.',
  });
}

/** One request to one broker. An `ApiError` is the broker's answer; any other error means that there was none. */
export async function sendHttpRequestToBroker<Route extends ApiRouteName>(
  line: ConsoleBrokerTarget,
  name: Route,
  input: HttpRouteInput<Route>,
  { signal, headers, body }: Options,
): Promise<Response> {
  const [method, template] = CONSOLE_API_ROUTES[name];
  const fields = new Map(Object.entries(input).filter(([, value]) => value !== undefined));
  const path = template.replace(/\{(\w+)\}/g, (_, field: string) => {
    const value = String(fields.get(field));
    fields.delete(field);
    return encodeURIComponent(value);
  });
  const url = new URL(path, line.url);
  const hasBody = method !== 'GET' && method !== 'DELETE';
  if (!hasBody || body !== undefined) {
    for (const [field, value] of fields) url.searchParams.set(field, String(value));
  }
  const bearer = storedBearerToken.value;
  const hasLogin = bearer !== '' || headers?.['Authorization'] !== undefined;
  const response = await fetch(url, {
    method,
    signal: either(line.left.signal, signal),
    // With `omit`, a 401 does not open the browser's own login box.
    credentials: usesCertificate.value ? 'include' : hasLogin ? 'omit' : 'same-origin',
    headers: {
      ...(bearer !== '' && { Authorization: `Bearer ${bearer}` }),
      ...(hasBody && { 'Content-Type': 'application/json' }),
      ...headers,
    },
    ...(hasBody && { body: body ?? JSON.stringify(Object.fromEntries(fields)) }),
  });
  if (response.ok) return response;
  if (response.status === 401 && bearer === storedBearerToken.value) storedBearerToken.set('');
  if (!response.headers.get('Content-Type')?.includes('problem+json')) {
    throw new Error(`something other than a broker answered with ${response.status}`);
  }
  throw new ApiError((await response.json()) as HttpProblemDetails);
}

export const asError = (thrown: unknown): Error =>
  thrown instanceof Error ? thrown : new Error(String(thrown));

export const isRetriable = (error: unknown): boolean =>
  error instanceof ApiError && error.retriable;

export const isForbidden = (error: unknown): boolean =>
  error instanceof ApiError && error.status === 403;

export const sleep = (ms: number): Promise<void> => new Promise((done) => setTimeout(done, ms));

const either = (first: AbortSignal, second: AbortSignal | undefined): AbortSignal =>
  second ? AbortSignal.any([first, second]) : first;

/**
 * HTTP requests to an external schema registry or token endpoint. Redirects could leak the login
 * and are not followed.
 */
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { urlToHttpOptions } from 'node:url';
import type {
  RegistryAnswer,
  SchemaRegistryHttpGet,
  RegistryRequest,
} from '@relevo/domain/registry-get';
import { ProxyAgent, proxyFor } from './proxy-agent.ts';

const TIMEOUT_MS = 30_000;
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;
/** The HTTP statuses after which a request is retried: rate limiting and temporary outages. */
const BUSY_STATUSES = [429, 502, 503, 504];
const RETRY_DELAYS_MS = [200, 1_000, 3_000, 10_000];
const REGISTRY_HEADERS = {
  accept: 'application/vnd.schemaregistry.v1+json, application/json',
  // Without this header, Confluent's registry leaves out a schema's GUID.
  'confluent-accept-unknown-properties': 'true',
};
const FORM_HEADERS = {
  accept: 'application/json',
  'content-type': 'application/x-www-form-urlencoded',
};

/** Idle connections close after this `timeout`, as in the default agent of Node.js. */
const POOL = { keepAlive: true, timeout: 5_000 };
const checkedHost = new ProxyAgent(POOL);
/** A separate pool for requests that skip the host name check, so that others never reuse its connections. */
const anyHost = new ProxyAgent({ ...POOL, checkServerIdentity: () => undefined });

export const schemaRegistryHttpGet: SchemaRegistryHttpGet = (request) =>
  httpRequestWithRetries(request);

/** Sends a GET, or a POST if there is a URL-encoded `form`. */
export async function httpRequestWithRetries(
  request: RegistryRequest,
  form?: string,
): Promise<RegistryAnswer> {
  for (let attempt = 0; ; attempt++) {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const answer = await requestOnce(request, signal, form).catch((error: unknown) => {
      const note = proxyNote(request);
      if (signal.aborted) throw new Error(`no answer in ${TIMEOUT_MS / 1000} s${note}`);
      const cause: unknown = error instanceof AggregateError ? error.errors[0] : error;
      if (cause instanceof Error) cause.message += note;
      throw cause;
    });
    const delayMs = BUSY_STATUSES.includes(answer.status) ? RETRY_DELAYS_MS[attempt] : undefined;
    if (delayMs === undefined) return answer;
    await sleep(delayMs);
  }
}

async function requestOnce(
  request: RegistryRequest,
  signal: AbortSignal,
  form?: string,
): Promise<RegistryAnswer> {
  const { origin, authorization, ...options } = request;
  const headers = {
    ...(form === undefined ? REGISTRY_HEADERS : FORM_HEADERS),
    ...(authorization && { authorization }),
  };
  const method = form === undefined ? 'GET' : 'POST';
  const agent = agentFor(request);
  const send = agent === undefined ? httpRequest : httpsRequest;
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    send(origin, { ...options, method, headers, agent, signal }, resolve)
      .on('error', reject)
      .end(form);
  });
  let text = '';
  for await (const chunk of answer.setEncoding('utf8'))
    if ((text += chunk).length > ANSWER_BYTES_MAX) throw new Error('the answer is too large');
  return { status: answer.statusCode ?? 0, location: answer.headers.location, text };
}

/** Undefined for plain HTTP, which never goes through a proxy. */
function agentFor({ origin, skipsHostCheck }: RegistryRequest): ProxyAgent | undefined {
  if (!origin.startsWith('https:')) return undefined;
  return skipsHostCheck === true ? anyHost : checkedHost;
}

/** The end of a failed request's error message: why the proxy gave no tunnel, if the request needed one. */
function proxyNote(request: RegistryRequest): string {
  const problem = agentFor(request)?.problems.get('HTTPS_PROXY');
  if (problem === undefined) return '';
  const { hostname, port } = urlToHttpOptions(new URL(request.origin));
  const target = { host: hostname ?? '', port: Number(port ?? 443) };
  return proxyFor(target, process.env) === undefined ? '' : `; HTTPS_PROXY ${problem}`;
}

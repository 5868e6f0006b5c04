/**
 * HTTP requests to an external schema registry or token endpoint. Redirects could leak the login
 * and are not followed.
 */
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RegistryAnswer, RegistryGet, RegistryRequest } from '@relevo/domain/registry-get';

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

/** A separate pool for requests that skip the host name check, so that others never reuse its connections. */
const anyHost = new Agent({ keepAlive: true, checkServerIdentity: () => undefined });

export const registryGet: RegistryGet = (request) => requestWithRetries(request);

/** Sends a GET, or a POST if there is a URL-encoded `form`. */
export async function requestWithRetries(
  request: RegistryRequest,
  form?: string,
): Promise<RegistryAnswer> {
  for (let attempt = 0; ; attempt++) {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const answer = await requestOnce(request, signal, form).catch((error: unknown) => {
      if (signal.aborted) throw new Error(`no answer in ${TIMEOUT_MS / 1000} s`);
      throw error instanceof AggregateError ? error.errors[0] : error;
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
  const { origin, authorization, skipsHostCheck, ...options } = request;
  const headers = {
    ...(form === undefined ? REGISTRY_HEADERS : FORM_HEADERS),
    ...(authorization && { authorization }),
  };
  const method = form === undefined ? 'GET' : 'POST';
  const send = origin.startsWith('https:') ? httpsRequest : httpRequest;
  const agent = send === httpsRequest && skipsHostCheck === true ? anyHost : undefined;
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

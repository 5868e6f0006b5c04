/** A client of the HTTP API that can set any header. It knows nothing of Relevo's code. */
import { request as plain, type IncomingMessage } from 'node:http';
import { request as secure } from 'node:https';
import { createInterface } from 'node:readline';
import { text as textOf } from 'node:stream/consumers';

export const API = { 'http.api': true, 'offsets.topic.num.partitions': 3 };

export const basicLogin = (user: string, password: string) => ({
  authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`,
});

/** Requests go to the addresses in turn, as through a load balancer. `line`: such as `GET /v1/topics`. */
export function httpClient(
  addresses: readonly string[],
  options: { ca?: string; headers?: object } = {},
) {
  let turn = 0;
  const open = (line: string, body?, headers = {}) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      const [method, path] = line.split(' ');
      const [host, port] = addresses[turn++ % addresses.length].split(':');
      const isJson = typeof body === 'object' && !(body instanceof Uint8Array);
      const all = {
        ...(body !== undefined && { 'content-type': 'application/json' }),
        ...options.headers,
        ...headers,
      };
      (options.ca ? secure : plain)(
        { host, port, method, path, headers: all, ca: options.ca },
        resolve,
      )
        .on('error', reject)
        .end(isJson ? JSON.stringify(body) : body);
    });
  const send = async (...request: Parameters<typeof open>) => {
    const response = await open(...request);
    const text = await textOf(response);
    const json = String(response.headers['content-type']).includes('json')
      ? JSON.parse(text)
      : undefined;
    return { status: Number(response.statusCode), headers: response.headers, text, json };
  };
  return {
    send,
    /** Rejects unless the status is 200. */
    ok: async (...request: Parameters<typeof open>) => {
      const { status, text, json } = await send(...request);
      if (status !== 200) throw new Error(`${request[0]}: ${status} ${text}`);
      return json;
    },
    /** Complete server-sent events, until the stream ends or breaks. */
    async *events(path: string, headers = {}) {
      const response = await open(`GET ${path}`, undefined, headers);
      let fields: Record<string, string> = {};
      try {
        for await (const line of createInterface(response)) {
          if (line !== '') fields[line.split(':')[0]] = line.slice(line.indexOf(':') + 2);
          else if (fields.data)
            yield {
              event: fields.event ?? 'message',
              id: fields.id,
              data: JSON.parse(fields.data),
            };
          if (line === '') fields = {};
        }
      } catch (error) {
        if (error.code !== 'ECONNRESET') throw error;
      } finally {
        response.destroy();
      }
    },
  };
}

export const clientOf = ({ brokers }, options?) =>
  httpClient(
    brokers.map(({ httpAddress }) => httpAddress),
    options,
  );

export async function readAll(api, topic: string, query = 'limit=10000') {
  const records = [];
  for (let page = { cursor: '', atEnd: false, records: [] }, count = 0; !page.atEnd; count++) {
    if (count === 10_000) throw new Error(`the pages of ${topic} do not end`);
    page = await api.ok(`GET /v1/topics/${topic}/records?cursor=${page.cursor}&${query}`);
    records.push(...page.records);
  }
  return records;
}

export async function searchAll(api, topic: string, request: object) {
  const records = [];
  for (let cursor, count = 0; count < 10_000; count++) {
    const found = await api.ok(`POST /v1/topics/${topic}/search`, { ...request, cursor });
    records.push(...found.records);
    ({ cursor } = found);
    if (cursor === undefined) return { ...found, records };
  }
  throw new Error(`the search of ${topic} does not end`);
}

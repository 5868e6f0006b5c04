/** An S3 server on loopback with the bucket `logs`, for answers that only some vendors give. */
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { onTestFinished, vi } from 'vitest';
import { s3Environment } from './s3-environment.ts';

export type Refusal = readonly [status: number, code: string, headers?: Record<string, string>];
export const LOCKS: [vendor: string, Refusal][] = [
  ['Google', [403, 'RetentionPolicyNotMet']],
  ['R2', [409, 'ObjectLockedByBucketPolicy']],
];

export async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

export async function fakeBucket(identity?: https.ServerOptions) {
  const server = identity ? https.createServer(identity) : http.createServer();
  const port = await listen(server);
  const objects = new Map<string, Buffer>();
  const bucket = {
    port,
    objects,
    endpoint: `${identity ? 'https' : 'http'}://127.0.0.1:${port}`,
    requests: [] as http.IncomingMessage[],
    /** `lost`: the request takes effect, and the connection breaks. */
    fault: (_method: string, _key: string): Refusal | 'lost' | 'hang' | false | undefined => false,
  };
  const answer = async (request, response) => {
    bucket.requests.push(request);
    const url = new URL(request.url, bucket.endpoint);
    const key = url.pathname.replace(/^\/(logs\/)?/, '');
    const method = key === '' ? 'LIST' : request.method;
    const body = await buffer(request);
    const refuse = ([status, code, headers]: Refusal) =>
      response.writeHead(status, headers).end(`<Error><Code>${code}</Code></Error>`);
    const fault = bucket.fault(method, key);
    if (typeof fault === 'object') return refuse(fault);
    if (method === 'PUT') objects.set(key, body);
    if (method === 'DELETE') objects.delete(key);
    if (fault) return fault === 'lost' && response.destroy();
    if (method === 'GET')
      return objects.has(key) ? response.end(objects.get(key)) : refuse([404, 'NoSuchKey']);
    if (method !== 'LIST') return response.writeHead(200, { etag: '"1"' }).end();
    const listed = [...objects]
      .filter(([name]) => name.startsWith(url.searchParams.get('prefix')))
      .map(([name, { length }]) => `<Contents><Key>${name}</Key><Size>${length}</Size></Contents>`);
    return response.end(`<ListBucketResult>${listed.join('')}</ListBucketResult>`);
  };
  server.on('request', (request, response) => void answer(request, response));
  for (const [name, value] of Object.entries(s3Environment(bucket.endpoint)))
    vi.stubEnv(name, value);
  for (const name of ['https_proxy', 'HTTPS_PROXY', 'no_proxy', 'NO_PROXY', 'AWS_CA_BUNDLE'])
    vi.stubEnv(name, '');
  onTestFinished(() => void vi.unstubAllEnvs());
  return bucket;
}

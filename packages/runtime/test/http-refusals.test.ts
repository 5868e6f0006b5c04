import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { rejectUnparsableRequest } from '../src/http-refusals.ts';

test('a request whose body never arrives gets 408 as a problem, and its connection is closed', async () => {
  const server = createServer({ connectionsCheckingInterval: 1 });
  onTestFinished(() => void server.close());
  server.on('clientError', rejectUnparsableRequest);
  // The time runs out as soon as the request has begun.
  server.on('request', () => Object.assign(server, { requestTimeout: 1, headersTimeout: 1 }));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  client.write('POST /v1/topics HTTP/1.1\r\nhost: broker\r\ncontent-length: 10\r\n\r\n{}');
  const [head, body] = (await text(client)).split('\r\n\r\n');
  expect(head).toMatch(/^HTTP\/1.1 408 .*content-type: application\/problem\+json/s);
  expect(JSON.parse(body)).toMatchObject({
    status: 408,
    code: 'REQUEST_TIMED_OUT',
    detail: expect.stringContaining('Content-Length'),
    retriable: true,
  });
});

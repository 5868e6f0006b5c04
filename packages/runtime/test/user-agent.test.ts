import { createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import { GrpcDialer } from '@relevo/runtime/grpc-dialer';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { expect, test } from 'vitest';
import { echo } from './transport-peer.ts';

test('the log of a failed call says who called', async () => {
  const agents: unknown[] = [];
  const error = (_event: string, fields: object = {}): void => {
    agents.push('userAgent' in fields ? fields.userAgent : undefined);
  };
  const transport = new GrpcTransport({ logger: { ...SILENT_LOGGER, error } });
  const failing = createRpcRoute(echo, () => Promise.reject(new TypeError('a bug')));
  const listener = await transport.listen('127.0.0.1:0', [failing]);
  const channel = new GrpcDialer({ userAgent: 'billing relevo/1.2.3' }).dial(listener.address);
  await expect(channel.call(echo, 'x', { deadlineMs: 10_000 })).rejects.toThrow('a bug');
  expect(agents).toEqual([expect.stringMatching(/^billing relevo\/1\.2\.3 grpc-node/)]);
  channel.close();
  await listener.close(0);
});

/** How long a real listener keeps the streams of a machine that is gone. The simulator's `world.test.ts` asks the same. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { SILENT_LOGGER, createRpcRoute } from '@relevo/base/ports';
import type { RpcStreamSender } from '@relevo/base/ports';
import { ConnectionLimiter } from '@relevo/runtime/client-limits';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { expect, test } from 'vitest';
import { BIDI } from '../../../packages/base/test/transport-bench.ts';
import { until } from '../../lib/wait.ts';

// The first ping is sent after 10 s.
test.concurrent.each([
  { holdsMs: [0], unsentMib: 0, endsS: [15] },
  { holdsMs: [0, 9000, 13_000], unsentMib: 0, endsS: [23, 19, 23] },
  // More than the kernel buffers, so that a write never completes.
  { holdsMs: [0], unsentMib: 16, endsS: [15] },
])(
  'streams with holds of $holdsMs ms and $unsentMib MiB to send end after $endsS s',
  async ({ holdsMs, unsentMib, endsS }) => {
    const clients = new ConnectionLimiter();
    const transport = new GrpcTransport({ logger: SILENT_LOGGER, clients });
    const streams: RpcStreamSender<string>[] = [];
    const endedMs = new Map<number, number>();
    let opened = 0;
    const listener = await transport.listen('127.0.0.1:0', [
      createRpcRoute(BIDI, (stream, { hold }) => {
        streams.push(stream);
        let holdMs = 0;
        return {
          onMessage: (message) => {
            opened++;
            holdMs = Number(message);
            if (holdMs > 0) hold?.allowSilence(holdMs);
          },
          onEnd: () => endedMs.set(holdMs, performance.now()),
        };
      }),
    ]);
    const sockets: Socket[] = [];
    const link = createServer((near) => {
      const far = connect(Number(listener.address.split(':')[1]), '127.0.0.1');
      near.pipe(far).pipe(near);
      for (const socket of [near, far]) sockets.push(socket.on('error', () => undefined));
    });
    await once(link.listen(0, '127.0.0.1'), 'listening');
    const channel = transport.dial(`127.0.0.1:${(link.address() as AddressInfo).port}`);
    try {
      const events = { onMessage: () => undefined, onEnd: () => undefined };
      for (const holdMs of holdsMs) channel.open(BIDI, events).send(String(holdMs));
      await until('the streams', () => opened === holdsMs.length);
      const lostMs = performance.now();
      for (const socket of sockets) socket.unpipe().pause();
      if (unsentMib > 0) streams[0]?.send('x'.repeat(unsentMib << 20));
      await until('their ends', () => endedMs.size === holdsMs.length);
      for (const [index, holdMs] of holdsMs.entries()) {
        const tookS = ((endedMs.get(holdMs) ?? 0) - lostMs) / 1000;
        expect(Math.abs(tookS - (endsS[index] ?? 0)), `a hold of ${holdMs} ms`).toBeLessThan(2);
      }
      await until('the end of the connection', () => clients.connections === 0, {
        deadlineMs: 5000,
      });
    } finally {
      channel.close();
      for (const socket of sockets) socket.destroy();
      link.close();
      await listener.close(0);
    }
  },
);

import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { BrokerCalls } from '@relevo/server/peers/broker-calls';
import type { BrokerCall } from '@relevo/server/peers/broker-calls';
import { World } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const OTHER = brokerId(2);

async function answer(request: unknown): Promise<unknown> {
  if (request === 'refuse') throw new ApiError('PRODUCER_FENCED', 'refused');
  if (request === 'hang') await new Promise(() => undefined);
  return request === 'too much' ? new Uint8Array(RPC_MESSAGE_BYTES_MAX) : request;
}

async function withTwoBrokers(
  scenario: (call: BrokerCall<unknown, unknown>, fence: () => void) => Promise<void>,
): Promise<void> {
  const world = new World({ seed: 1, limitMs: 600_000 });
  const other = { peerAddress: 'broker-2:1', fenced: false };
  const known = { features: new Map(), brokers: new Map([[OTHER, other]]) };
  const boot = (id: number): Promise<BrokerCalls> =>
    new Promise((resolve) => {
      world.process(`broker-${id}`).boot((ports) => {
        const calls = new BrokerCalls(brokerId(id), { ...ports, image: () => known });
        void ports.transport.listen(`broker-${id}:1`, calls.routes()).then(() => resolve(calls));
      });
    });
  await world.run(async () => {
    const [caller, callee] = await Promise.all([boot(1), boot(2)]);
    callee.define('echo', answer);
    await scenario(caller.define('echo', answer), () => {
      other.fenced = true;
      caller.imageChanged();
    });
  });
}

test('each call gets its own answer or error', () =>
  withTwoBrokers(async (call) => {
    const nested = { list: [{ bytes: Buffer.from([1, 2]) }, null], text: 'ä' };
    const requests = [nested, 'refuse', undefined, 'too much', Buffer.from([3])];
    expect(await Promise.allSettled(requests.map((each) => call(OTHER, each)))).toMatchObject([
      { value: nested },
      { reason: { code: 'PRODUCER_FENCED', message: 'refused' } },
      { status: 'fulfilled', value: undefined },
      { reason: { code: 'MESSAGE_TOO_LARGE' } },
      { value: Buffer.from([3]) },
    ]);
  }));

test('a call without an answer ends at its deadline, or when the broker is fenced', () =>
  withTwoBrokers(async (call, fence) => {
    await expect(call(OTHER, 'hang', 500)).rejects.toThrow('waited for 500 ms');
    const hanging = call(OTHER, 'hang');
    expect(await call(OTHER, 1)).toBe(1);
    fence();
    await expect(hanging).rejects.toThrow('it is fenced');
  }));

import { ApiError } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender } from '@relevo/base/ports';
import { InterBrokerCalls } from '#compiled/peers/inter-broker-calls';
import { BROKER_ACTIVITY_REPORT_STREAM } from '#compiled/peers/calls/inspection';
import { MQTT_RETAINED_COORDINATOR_CALL } from '#compiled/peers/calls/mqtt';
import { PROXY_SHARE_ACKNOWLEDGE_CALL } from '#compiled/peers/calls/queues';
import { OFFSET_LEASES_PROGRESS_CALL } from '#compiled/peers/calls/stateless';
import { NoAnswerError } from '#compiled/peers/inter-broker-connections';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';

const [HERE, OTHER] = [brokerId(1), brokerId(2)];

const ANYTHING = { validate: () => undefined };
const unchecked = (name) => ({ name, head: ANYTHING, request: ANYTHING, response: ANYTHING });

async function answer(request: unknown): Promise<unknown> {
  if (request === 'refuse') throw new ApiError('PRODUCER_FENCED', 'refused');
  if (request === 'hang') await new Promise(() => undefined);
  return request === 'too much' ? new Uint8Array(RPC_MESSAGE_BYTES_MAX) : request;
}

interface TwoBrokers {
  /** Runs `define` on both, and returns what it gives on the first. */
  readonly both: <Defined>(define: (calls: InterBrokerCalls) => Defined) => Defined;
  /** What either has logged as an error. */
  readonly errors: string[];
  readonly fence: () => void;
  /** Until all messages have arrived. */
  readonly settle: () => Promise<void>;
}

async function withTwoBrokers(scenario: (brokers: TwoBrokers) => Promise<void>): Promise<void> {
  const world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  const other = { peerAddress: 'broker-2:1', fenced: false };
  const known = { brokers: new Map([[OTHER, other]]) };
  const errors = [];
  const logger = { error: (_, { error }) => errors.push(error) };
  const boot = (id: number): Promise<InterBrokerCalls> =>
    new Promise((resolve) => {
      world.process(`broker-${id}`).boot((ports) => {
        const calls = new InterBrokerCalls(brokerId(id), { ...ports, logger, image: () => known });
        void ports.transport.listen(`broker-${id}:1`, calls.routes()).then(() => resolve(calls));
      });
    });
  await world.run(async () => {
    const [caller, callee] = await Promise.all([boot(1), boot(2)]);
    await scenario({
      both: (define) => (define(callee), define(caller)),
      fence: () => {
        other.fenced = true;
        caller.imageChanged();
      },
      errors,
      settle: () => world.sleep(1_000),
    });
  });
}

test('each call gets its own answer or error', () =>
  withTwoBrokers(async ({ both }) => {
    const call = both((calls) => calls.define(unchecked('echo'), answer));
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

test('a call without an answer ends at its deadline, or when the broker is fenced or unknown', () =>
  withTwoBrokers(async ({ both, fence }) => {
    const call = both((calls) => calls.define(unchecked('echo'), answer));
    await expect(call(OTHER, 'hang', 500)).rejects.toThrow('waited for 500 ms');
    await expect(call(brokerId(3), 1)).rejects.toThrow('its address is not known');
    const hanging = call(OTHER, 'hang');
    expect(await call(OTHER, 1)).toBe(1);
    fence();
    await expect(hanging).rejects.toThrow('it is fenced');
  }));

test('a lane that is held back does not delay the others', () =>
  withTwoBrokers(async ({ both, settle }) => {
    let outlet: { hold(): void; release(): void } | undefined;
    const attach = (given: typeof outlet) => ((outlet = given), () => undefined);
    const append = both((calls) =>
      calls.define(unchecked('append'), answer, { lane: 'produce', attach }),
    );
    const call = both((calls) => calls.define(unchecked('echo'), answer));
    await append(OTHER, 1);
    outlet?.hold();
    const held = append(OTHER, 'held');
    expect(await call(OTHER, 2)).toBe(2);
    expect(await Promise.race([held, settle()])).toBeUndefined();
    outlet?.release();
    expect(await held).toBe('held');
  }));

describe.each([HERE, OTHER])('a stream from broker 1 to broker %i', (broker) => {
  async function opened({ both, settle }: TwoBrokers) {
    const [served, heard]: unknown[][] = [[], []];
    const note = (list: unknown[]) => ({
      onMessage: (message: unknown) => void list.push(message),
      onDrain: () => void list.push('drain'),
      onEnd: (error?: RpcError) => void list.push(error?.code ?? 'end'),
    });
    let server!: RpcStreamSender<unknown>;
    const open = both((calls) =>
      calls.defineStream(unchecked('talk'), (head, stream) => {
        server = stream;
        served.push(head);
        return { ...note(served), onHalfClose: () => void served.push('half') };
      }),
    );
    const client = open(broker, 'caller', note(heard));
    await settle();
    return { client, server, served, heard };
  }

  test('has its messages in order, and the code of its error', () =>
    withTwoBrokers(async (brokers) => {
      const { client, server, served, heard } = await opened(brokers);
      client.send({ bytes: Buffer.from([1]) });
      client.end();
      await brokers.settle();
      server.send('last');
      server.cancel(new RpcError('FAILED_PRECONDITION', 'moved', { code: 'NOT_COORDINATOR' }));
      await brokers.settle();
      expect(served).toEqual(['caller', { bytes: Buffer.from([1]) }, 'half', 'NOT_COORDINATOR']);
      expect(heard.at(-1)).toBe('NOT_COORDINATOR');
    }));

  test('holds the sender back while the receiver pauses, and ends once when it is cancelled', () =>
    withTwoBrokers(async (brokers) => {
      const { client, server, served, heard } = await opened(brokers);
      client.pause();
      let sent = 1;
      for (; sent < 100 && server.send(new Uint8Array(2 ** 20)); sent++) await brokers.settle();
      expect([sent < 100, heard.length]).toEqual([true, 0]);
      client.resume();
      await brokers.settle();
      expect([heard.length, served.at(-1)]).toEqual([sent, 'drain']);
      for (const stream of [client, client]) stream.cancel(new RpcError('CANCELLED', 'gone'));
      await brokers.settle();
      expect([heard.slice(sent), served.at(-1)]).toEqual([['end'], 'end']);
    }));
});

describe('what arrives is checked', () => {
  const where = { group: 'g', topic: 't' };

  test('a malformed request does not reach its handler, and unknown fields do', () =>
    withTwoBrokers(async ({ both, errors }) => {
      const served = [];
      const call = both((calls) =>
        calls.define(OFFSET_LEASES_PROGRESS_CALL, async (request) => (served.push(request), [])),
      );
      await expect(call(OTHER, { groupId: 'g', topic: 't' })).rejects.toThrow(
        '"leases.progress": request.group is not a string',
      );
      await call(OTHER, { ...where, newer: 1 });
      expect([served, errors.length]).toEqual([[{ ...where, newer: 1 }], 1]);
    }));

  test('a malformed response counts as no answer', () =>
    withTwoBrokers(async ({ both, errors }) => {
      const call = both((calls) =>
        calls.define(OFFSET_LEASES_PROGRESS_CALL, async () => [{ partition: 0, from: Infinity }]),
      );
      await expect(call(OTHER, where)).rejects.toBeInstanceOf(NoAnswerError);
      expect(errors).toEqual([expect.stringContaining('response[0].from is not a number')]);
    }));

  test('the kind of a call selects its schemas', () =>
    withTwoBrokers(async ({ both }) => {
      const call = both((calls) => calls.define(MQTT_RETAINED_COORDINATOR_CALL, async () => 7));
      const ask = (kind, request) => call(OTHER, { partition: 0, kind, request });
      expect(await ask('count', null)).toBe(7);
      await expect(ask('follow', {})).rejects.toThrow('request.topicId is not a string');
      await expect(ask('follow', { topicId: 't' })).rejects.toThrow('response is not an object');
      for (const kind of ['index', 'newer', 'constructor'])
        await expect(ask(kind, {})).rejects.toMatchObject({ code: 'UNSUPPORTED_VERSION' });
    }));

  test('a malformed response ends its stream', () =>
    withTwoBrokers(async ({ both, settle }) => {
      const heard = [];
      const open = both((calls) =>
        calls.defineStream(BROKER_ACTIVITY_REPORT_STREAM, (_, stream) => {
          for (const events of [[], 'none', []]) stream.send({ samples: [], events });
          return { onMessage: () => undefined, onEnd: () => undefined };
        }),
      );
      open(OTHER, null, {
        onMessage: ({ events }) => heard.push(events),
        onEnd: (error) => heard.push(error.message),
      });
      await settle();
      expect(heard).toEqual([[], expect.stringContaining('response.events is not an array')]);
    }));

  test.each([
    ['NOT_COORDINATOR', 'NOT_COORDINATOR'],
    ['OF_A_NEWER_BROKER', 'UNKNOWN_SERVER_ERROR'],
  ])('the code %s in a response is read as %s', (code, read) =>
    withTwoBrokers(async ({ both }) => {
      const call = both((calls) =>
        calls.define(PROXY_SHARE_ACKNOWLEDGE_CALL, async () => ({ code, message: 'why' })),
      );
      const at = { topicId: 't', partition: 0 };
      const refusal = await call(OTHER, { group: 'g', member: 'm', at, acknowledgements: [] });
      expect(() => new ApiError(refusal.code, '').retriable).not.toThrow();
      expect(refusal).toEqual({ code: read, message: 'why' });
    }),
  );
});

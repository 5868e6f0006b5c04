/** What a client says when the cluster is out of reach: its status, events, log lines, and how `connect` fails. */
import type { LogFields, InjectableIoPorts } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import type { ClientLogger, ConnectionStatus, RelevoOptions } from '@relevo/client';
import { loggerWithFields } from '../src/client-logger.ts';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';
import { ModelCluster } from './model-cluster.ts';

interface Line {
  readonly level: string;
  readonly event: string;
  readonly fields: LogFields;
}

/** Keeps everything except debug lines. */
function recorder(lines: Line[]): ClientLogger {
  const at =
    (level: string) =>
    (event: string, fields: LogFields = {}): void => {
      lines.push({ level, event, fields });
    };
  return { debug: () => undefined, info: at('info'), warn: at('warn'), error: at('error') };
}

interface Scene {
  readonly world: SimulationWorld;
  readonly cluster: ModelCluster;
  readonly lines: Line[];
  readonly connect: (options?: Partial<RelevoOptions>) => Promise<Relevo>;
}

function scenario(run: (scene: Scene) => Promise<void>, seed = 8): () => Promise<void> {
  return async () => {
    const world = new SimulationWorld({ seed, limitMs: 600_000 });
    await world.run(async () => {
      const cluster = new ModelCluster(world);
      cluster.createTopic('orders', 1);
      const lines: Line[] = [];
      let clients = 0;
      const connect = async (options: Partial<RelevoOptions> = {}): Promise<Relevo> => {
        const app = world.process(`app-${clients++}`);
        const ports = await new Promise<InjectableIoPorts>((resolve) => app.boot(resolve));
        const logger = loggerWithFields(recorder(lines), {});
        const all = { ...ports, codecs: simulatedCodecs, logger };
        return Relevo.over(all, { brokers: cluster.addresses, ...options });
      };
      await run({ world, cluster, lines, connect });
    });
  };
}

describe('without any broker', () => {
  test.each(['killed', 'frozen'] as const)('all %s: one warning, one line on the return', (how) =>
    scenario(async ({ world, cluster, lines, connect }) => {
      const client = await connect();
      const heard: ConnectionStatus[] = [];
      client.on('disconnected', (status) => heard.push(status));
      client.on('connected', (status) => heard.push(status));
      const consumer = client.consumer({ topics: ['orders'], from: 'earliest' });
      const producer = client.producer();
      const values: string[] = [];
      const reading = (async () => {
        for await (const { value } of consumer) if (values.push(String(value)) === 2) break;
      })();
      await producer.send({ topic: 'orders', value: 'before' });
      await world.sleep(600);
      const place = { topic: 'orders', partition: 0 };
      expect(consumer.lag(place)).toBe(0);

      const goneMs = world.nowMs;
      for (const broker of cluster.brokers) {
        if (how === 'killed') await broker.kill();
        else broker.pause();
      }
      await world.sleep(2_000);
      expect(client.status).toEqual({ state: 'connected' });
      expect(lines).toEqual([]);
      const during = producer.send({ topic: 'orders', value: 'during' });
      await world.sleep(40_000);
      expect(heard).toEqual([client.status]);
      expect(client.status).toMatchObject({ state: 'disconnected' });
      expect(consumer.lag(place)).toBeUndefined();
      expect(client.metrics()).toMatchObject({ isConnected: false, lag: [] });
      expect(lines).toMatchObject([
        { level: 'warn', event: 'no broker can be reached, still trying' },
      ]);
      expect(lines[0]?.fields['forMs']).toBeGreaterThanOrEqual(3_000);
      expect(lines[0]?.fields['forMs']).toBeLessThan(3_600);
      expect(lines[0]?.fields['why']).toContain('broker-2:9093');

      for (const broker of cluster.brokers) {
        if (how === 'killed') broker.boot();
        else broker.resume();
      }
      await during;
      await reading;
      expect(values).toEqual(['before', 'during']);
      expect(client.status).toEqual({ state: 'connected' });
      expect(heard.map(({ state }) => state)).toEqual(['disconnected', 'connected']);
      expect(lines).toMatchObject([
        { level: 'warn' },
        { level: 'info', event: 'connected to the cluster again' },
      ]);
      expect(lines[1]?.fields['forMs']).toBeGreaterThan(world.nowMs - goneMs - 2_000);
      await client.close();
    })(),
  );

  // The order in which a client tries the brokers is random.
  test.each([1, 2, 3, 4, 5, 6])('as long as one is left, there is no news (seed %i)', (seed) =>
    scenario(async ({ world, cluster, lines, connect }) => {
      const client = await connect();
      client.on('disconnected', () => expect.unreachable());
      await Promise.all(cluster.brokers.slice(1).map((broker) => broker.kill()));
      await world.sleep(10_000);
      expect(client.status).toEqual({ state: 'connected' });
      expect(lines).toEqual([]);
      await client.close();
    }, seed)(),
  );

  test(
    'a removed listener is not called, and one that throws does no harm',
    scenario(async ({ world, cluster, lines, connect }) => {
      const client = await connect();
      let calls = 0;
      client.on('disconnected', () => expect.unreachable())();
      client.on('disconnected', () => {
        throw new Error('mine');
      });
      client.on('disconnected', () => calls++);
      expect(() => client.on('disconnect' as never, () => undefined)).toThrow(/"disconnected"/);
      for (const broker of cluster.brokers) broker.pause();
      await world.sleep(10_000);
      expect(calls).toBe(1);
      expect(lines[1]).toMatchObject({ level: 'error', fields: { error: 'mine' } });
      await client.close();
    }),
  );
});

describe('a partition whose leader is away while other brokers answer', () => {
  test(
    'gives one warning with the reason, and one line when its records are written',
    scenario(async ({ world, cluster, lines, connect }) => {
      const client = await connect({ brokers: cluster.addresses.slice(1) });
      const producer = client.producer();
      await producer.send({ topic: 'orders', value: 'before' });
      const [leader] = cluster.brokers;
      await leader?.kill();
      const sends = [producer.send({ topic: 'orders', value: 'a' })];
      await world.sleep(4_000);
      expect(lines).toEqual([]);
      sends.push(producer.send({ topic: 'orders', value: 'b' }));
      await world.sleep(60_000);
      expect(client.status).toEqual({ state: 'connected' });
      const warning = { level: 'warn', event: 'records cannot be written, still trying' };
      expect(lines).toMatchObject([warning]);
      expect(lines[0]?.fields).toMatchObject({ partition: 'orders-0', partitionCount: 1 });
      expect(lines[0]?.fields['forMs']).toBeLessThan(6_100);
      expect(lines[0]?.fields['why']).toMatch(/leader .*; check /);

      leader?.boot();
      await Promise.all(sends);
      expect(lines).toMatchObject([warning, { level: 'info', event: 'records are written again' }]);
      await producer.send({ topic: 'orders', value: 'after' });
      expect(lines).toHaveLength(2);
      await client.close();
    }),
  );

  test(
    'is no news if records only linger',
    scenario(async ({ world, lines, connect }) => {
      const producer = (await connect()).producer({ lingerMs: 30_000 });
      const send = producer.send({ topic: 'orders', value: 'a' });
      await world.sleep(20_000);
      await producer.flush();
      await send;
      expect(lines).toEqual([]);
    }),
  );
});

describe('connect', () => {
  test.each([1, 2, 3, 4])('fails at once if every address refuses (seed %i)', (seed) =>
    scenario(async ({ world, cluster, connect }) => {
      for (const broker of cluster.brokers) await broker.kill();
      const startMs = world.nowMs;
      await expect(connect()).rejects.toMatchObject({
        code: 'NO_BROKER',
        message: expect.stringMatching(
          /^no broker is running at broker-1:9093, .*: the connection was refused; check that/,
        ) as string,
      });
      expect(world.nowMs - startMs).toBeLessThan(100);
    }, seed)(),
  );

  test(
    'keeps trying if an address does not refuse, or with waitForBrokers',
    scenario(async ({ world, cluster, connect }) => {
      const [first, second, third] = cluster.brokers;
      // They must listen before they are stopped.
      await world.sleep(100);
      first?.pause();
      await second?.kill();
      await third?.kill();
      const retrying = connect();
      await world.sleep(5_000);
      first?.resume();
      await (await retrying).close();
      await first?.kill();
      const waiting = connect({ waitForBrokers: true });
      await world.sleep(5_000);
      second?.boot();
      await (await waiting).close();
      await second?.kill();
      await expect(connect({ waitForBrokers: true, connectTimeoutMs: 4_000 })).rejects.toThrow(
        /^no broker answered within 4000 ms \(.*broker-1:9093.*refused/,
      );
    }),
  );
});

test(
  'a closed client is disconnected, which is no event',
  scenario(async ({ connect }) => {
    const client = await connect();
    client.on('disconnected', () => expect.unreachable());
    await client.close();
    expect(client.status).toMatchObject({ state: 'disconnected', reason: 'the client is closed' });
    expect(client.metrics().isConnected).toBe(false);
  }),
);

describe('a logger of the application', () => {
  test('console and winston get the text first, pino the fields', () => {
    const calls: unknown[][] = [];
    const write = (...args: unknown[]): void => {
      calls.push(args);
    };
    const plain = { debug: write, info: write, warn: write, error: write };
    loggerWithFields(plain, { client: 'a' }).warn('lost', { forMs: 1 });
    loggerWithFields({ ...plain, bindings: () => ({}) } as ClientLogger, { client: 'b' })
      .child({ more: 2 })
      .info('back');
    expect(calls).toEqual([
      ['lost', { client: 'a', forMs: 1 }],
      [{ client: 'b', more: 2 }, 'back'],
    ]);
  });
});

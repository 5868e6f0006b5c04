import { Relevo } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import type { TestCluster } from '@relevo/testing';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { DEADLINE_MS } from '../../lib/wait.ts';

describe.each([false, true])('another port of a broker in bootstrap, secure: %s', (secure) => {
  let cluster: TestCluster;
  beforeAll(async () => void (cluster = await startCluster({ brokers: 1, secure })));
  afterAll(() => cluster?.stop());
  const connect = (bootstrap: readonly string[], options = {}): Promise<Relevo> =>
    Relevo.connect({
      bootstrap,
      ...cluster.credentials,
      connectTimeoutMs: DEADLINE_MS,
      ...options,
    });

  test.each(['Kafka', 'HTTP'])('the %s port is named before the timeout', async (protocol) => {
    const address =
      protocol === 'Kafka' ? cluster.kafkaBootstrap[0] : new URL(cluster.httpUrl).host;
    await expect(connect([address])).rejects.toMatchObject({
      code: 'NO_BROKER',
      message: `${address} is a port for ${protocol} clients: bootstrap needs the gRPC port of a broker (listener.grpc, by default 9093)`,
    });
  });

  test('a client that waits for brokers logs it, and keeps waiting', async () => {
    const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
    const stop = new AbortController();
    const connecting = connect(cluster.kafkaBootstrap, {
      waitForBrokers: true,
      logger,
      signal: stop.signal,
    });
    await expect
      .poll(() => JSON.stringify(logger.warn.mock.calls), { timeout: DEADLINE_MS })
      .toContain('is a port for Kafka clients');
    stop.abort();
    await expect(connecting).rejects.toMatchObject({ code: 'ABORTED' });
  });

  test('one right address is enough', async () => {
    const relevo = await connect([...cluster.kafkaBootstrap, ...cluster.bootstrap]);
    expect(relevo.status.state).toBe('connected');
    await relevo.close();
  });
});

/** A real broker, whose clients get no turn on its thread until the test allows it. */
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import { Relevo } from '@relevo/client';
import { resolveConfig } from '@relevo/node/config/node-config';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { compressionCodecs } from '@relevo/runtime/compression';
import { createNetworkStack } from '@relevo/runtime/network';
import { createIoPorts } from '@relevo/runtime/ports';
import { createEventLoopTimeBudget } from '@relevo/runtime/thread-budget';
import { createNode } from '@relevo/server/node';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { secureFiles } from '../../lib/secure-files.ts';
import { freePorts } from '../../lib/ports.ts';

const ports = createIoPorts({ logger: { level: 'silent' } });
const { settings, tls } = await secureFiles();
const files = {
  certificate: settings['ssl.certificate.location'],
  key: settings['ssl.key.location'],
  ca: '',
};
const [port] = await freePorts(1);
const address = `127.0.0.1:${port}`;
const options = { brokers: [address], logLevel: 'silent' } as const;

let turns = Promise.resolve();
let allowTurns = (): void => undefined;
const threadBudget = createEventLoopTimeBudget({
  after: (ms, run) => ports.timers.after(ms, run),
  soon: (run) => void turns.then(() => ports.timers.soon(run)),
});
const deps = { logger: ports.logger, threadBudget };

async function withholdTurns(): Promise<void> {
  turns = new Promise((resolve) => (allowTurns = resolve));
  await nextTurn();
  void threadBudget.step(BROKER_INTERNAL_WORK_CLIENT, 'backlog', () => undefined);
}

afterEach(() => allowTurns());

const untilQueued = () =>
  vi.waitFor(() => expect(threadBudget.load().waiting).toBeGreaterThan(1), 30_000);

describe('over gRPC', () => {
  let node, parts, relevo: Relevo;
  beforeAll(async () => {
    const file = {
      'cluster.id': 'busy',
      'node.id': 1,
      'log.dir': join(dirname(files.key), 'data'),
      'log.disk.reserve.bytes': 0,
      'listener.grpc': address,
      'controller.quorum.voters': `1@${address}`,
      'default.replication.factor': 1,
      'broker.session.timeout.ms': 60_000,
      'controlled.shutdown.timeout.ms': 0,
    };
    const components = (given) => {
      parts = given;
      return [];
    };
    const all = {
      ...ports,
      ...createNetworkStack({}, deps),
      threadBudget,
      codecs: compressionCodecs,
      clusterSecrets: [],
    };
    node = createNode(resolveConfig({ file }), all, { components });
    await node.start();
    await vi.waitFor(() => expect(node.unready()).toBeUndefined(), 50_000);
    relevo = await Relevo.connect(options);
    await relevo.admin.createTopic({ topic: 't', partitions: 1 });
  });
  afterAll(async () => {
    await relevo.close();
    await node.stop();
  });

  test('an admin change that has waited does not undo a later one', async () => {
    const change = (ms: string) => ({
      topic: 't',
      set: new Map([['retention.ms', ms]]),
      unset: [],
    });
    // The SDK would hide the refusal, because it repeats a change for as long as its caller waits.
    const channel = ports.transport.dial(address);
    onTestFinished(() => channel.close());
    await withholdTurns();
    const early = channel.call(AdminService.alterTopicConfig, change('1000000'), {
      deadlineMs: 60_000,
    });
    await untilQueued();
    // Changes within 400 ms count as concurrent.
    await sleep(450);
    const arrival = { atMs: ports.clock.monotonicMs(), isAbandoned: false };
    await parts.controller.for({ arrival: () => arrival }).alterTopicConfig(change('2000000'));
    allowTurns();
    await expect(early).rejects.toThrow('has overtaken it');
  });

  test('a client with acks "none" closes only when the broker has taken its records', async () => {
    const leaving = await Relevo.connect(options);
    await leaving.producer().send({ topic: 't', value: 'first' });
    await withholdTurns();
    await leaving.producer({ acks: 'none' }).send({ topic: 't', value: 'last' });
    const closed = leaving.close();
    await sleep(1_000);
    allowTurns();
    await closed;
    await relevo.producer().send({ topic: 't', value: 'end' });
    const values: string[] = [];
    for await (const { value } of relevo.consumer({ topics: ['t'], from: 'earliest' }))
      if (values.push(String(value)) === 2) break;
    expect(values).toEqual(['first', 'last']);
  });
});

test('a TLS handshake succeeds after a wait that is longer than its timeout', async () => {
  const listener = { address: '127.0.0.1:0', asksForCertificate: false, isOptional: false };
  const usual = { keyPassword: '', protocols: [], cipherSuites: [], hosts: [], nodeSubjects: [] };
  const { sockets, closeTls } = createNetworkStack(
    { tls: { settings: { files, ...usual }, listeners: [listener], isDialed: false } },
    deps,
  );
  const server = await sockets.listen(listener.address, () => ({ onBytes() {}, onEnd() {} }));
  onTestFinished(() => server.close(0).then(closeTls));
  await withholdTurns();
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  const socket = connect({ ...tls, host: '127.0.0.1', port: Number(server.address.split(':')[1]) });
  await untilQueued();
  vi.advanceTimersByTime(11_000).useRealTimers();
  allowTurns();
  await once(socket, 'secureConnect');
  expect(socket.authorized).toBe(true);
  socket.destroy();
});

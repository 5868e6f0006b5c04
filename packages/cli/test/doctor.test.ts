/** Runs the doctor against real listeners of many kinds. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { createRpcRoute } from '@relevo/base/ports';
import { VERSION } from '@relevo/base/version';
import type { RpcRoute } from '@relevo/base/ports';
import {
  MetadataService,
  brokerMetadata,
  clusterMetadata,
  nodeDescription,
} from '@relevo/rpc/gen/client/metadata';
import { PromMetrics } from '@relevo/runtime/metrics';
import { createIoPorts } from '@relevo/runtime/ports';
import { startHealthAndMetricsServer } from '@relevo/runtime/http-server';
import { afterEach, describe, expect, test } from 'vitest';
import { relevo } from './host.ts';

interface Finding {
  readonly check: string;
  readonly status: string;
  readonly subject: string;
  readonly found: string;
  readonly change: string | null;
}

const { transport } = createIoPorts({ logger: { level: 'silent' } });
const closers: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0)) await close();
});

async function diagnose(
  ...addresses: readonly string[]
): Promise<{ exitCode: number; verdict: string; checks: readonly Finding[] }> {
  const given = ['--bootstrap', addresses.join()];
  const { exitCode, stdout } = await relevo(['doctor', '--json', ...given]);
  const { verdict, checks } = JSON.parse(stdout) as { verdict: string; checks: Finding[] };
  return { exitCode, verdict, checks };
}

/** The only finding that is not ok. */
async function complaint(address: string): Promise<Finding | undefined> {
  const { exitCode, checks } = await diagnose(address);
  const bad = checks.filter(({ status }) => status !== 'ok');
  expect(bad).toHaveLength(1);
  expect({ exitCode, status: bad[0]?.status }).toEqual({ exitCode: 1, status: 'fail' });
  return bad[0];
}

/** Listens on a free port and returns its address. */
async function listening(server: Server): Promise<string> {
  const sockets = new Set<Socket>();
  server.on('connection', (socket: Socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  closers.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function serving(routes: readonly RpcRoute[]): Promise<string> {
  const listener = await transport.listen('127.0.0.1:0', routes);
  closers.push(() => listener.close(0));
  return listener.address;
}

async function refusing(): Promise<string> {
  const server = createServer();
  const address = await listening(server);
  await new Promise((resolve) => server.close(resolve));
  return address;
}

/** A port that neither accepts nor refuses connections, because its accept queue is full. */
async function blackHole(): Promise<string> {
  const script = `
    const server = require('node:net').createServer();
    server.listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
      require('node:fs').writeSync(1, server.address().port + '\\n');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    });`;
  const child = spawn(process.execPath, ['-e', script], { stdio: ['ignore', 'pipe', 'inherit'] });
  closers.push(() => child.kill('SIGKILL'));
  const [line] = (await once(child.stdout, 'data')) as [Buffer];
  const port = Number(line.toString());
  const fillers = [1, 2, 3, 4].map(() => connect({ host: '127.0.0.1', port }));
  for (const filler of fillers) filler.on('error', () => undefined);
  closers.push(() => {
    for (const filler of fillers) filler.destroy();
  });
  await once(fillers[0] ?? child, 'connect');
  return `127.0.0.1:${port}`;
}

const CLUSTER = 'unit-cluster';

interface NodeOptions {
  readonly id: number;
  /** Advertised addresses by broker id. */
  readonly brokers: () => ReadonlyMap<number, string>;
  readonly clusterId?: string;
  readonly roles?: readonly string[];
  readonly aheadMs?: number;
  readonly version?: string;
}

/** The metadata calls of a node. */
const nodeRoutes = (options: NodeOptions): RpcRoute[] => [
  metadataRoute(options),
  nodeRoute(options),
];

const metadataRoute = ({ brokers, clusterId = CLUSTER }: NodeOptions): RpcRoute =>
  createRpcRoute(MetadataService.getMetadata, () =>
    Promise.resolve(
      clusterMetadata({
        clusterId,
        controllerId: 1,
        brokers: [...brokers()].map(([id, address]) => brokerMetadata({ id, address })),
      }),
    ),
  );

const nodeRoute = (options: NodeOptions): RpcRoute =>
  createRpcRoute(MetadataService.getNode, () => {
    const address = options.brokers().get(options.id) ?? '';
    return Promise.resolve(
      nodeDescription({
        nodeId: options.id,
        clusterId: options.clusterId ?? CLUSTER,
        version: options.version ?? VERSION,
        roles: options.roles ?? ['broker', 'controller'],
        clockMs: Date.now() + (options.aheadMs ?? 0),
        listener: 'default',
        advertised: [{ listener: 'default', address }],
        controllerId: 1,
      }),
    );
  });

/** Forwards each connection to the next target, like a load balancer. */
async function balancer(targets: readonly string[]): Promise<string> {
  let next = 0;
  return listening(
    createServer((socket) => {
      const [host = '', port] = (targets[next++ % targets.length] ?? '').split(':');
      const target = connect({ host, port: Number(port) });
      target.on('error', () => socket.destroy());
      socket.on('close', () => target.destroy());
      socket.pipe(target).pipe(socket);
    }),
  );
}

describe('reaching an address', () => {
  test('a name that does not resolve', async () => {
    const bad = await complaint('no-such-broker.invalid:9093');
    expect(bad?.check).toBe('resolve');
    expect(bad?.found).toMatch(/no-such-broker\.invalid (is unknown here|failed)/);
    expect(bad?.change).toContain('correct the name, or make it resolve here');
  });

  test('a port that refuses connections', async () => {
    const bad = await complaint(await refusing());
    expect(bad).toMatchObject({
      check: 'connect',
      found: '127.0.0.1 connection refused, nothing listens on that port',
    });
    expect(bad?.change).toContain('start the broker, or use the port of its listener.grpc');
  });

  test('a port that does not answer is reported in time', async () => {
    const bad = await complaint(await blackHole());
    expect(bad).toMatchObject({ check: 'connect', found: '127.0.0.1 no answer within 1500 ms' });
    expect(bad?.change).toContain('firewalls');
  });
});

describe('what listens there', () => {
  const cases: readonly (readonly [string, () => Promise<string>, string, string])[] = [
    [
      'an HTTP server',
      () => listening(createHttpServer((_, response) => response.end('hello'))),
      'an HTTP server answers ("HTTP/1.1 ',
      "use the port of the broker's listener.grpc",
    ],
    [
      "a broker's own HTTP port",
      async () => {
        const metrics = new PromMetrics();
        const server = await startHealthAndMetricsServer({
          host: '127.0.0.1',
          port: 0,
          metrics,
          unhealthy: () => undefined,
          unready: () => 'starting',
        });
        closers.push(() => server.close());
        return server.address;
      },
      'the HTTP port of a Relevo broker answers',
      'not the one of listener.http',
    ],
    [
      'an HTTP/2 server without gRPC',
      () => listening(createHttp2Server((_, response) => response.writeHead(404).end())),
      'an HTTP/2 server without gRPC answers',
      'use the port of listener.grpc of a Relevo broker',
    ],
    [
      'another gRPC server',
      () => serving([]),
      'a gRPC server answers that is not a Relevo broker',
      'use the port of listener.grpc of a Relevo broker',
    ],
    [
      'a TLS port',
      () => listening(createTlsServer({})),
      'a TLS port answers',
      'use --tls, or --ca FILE',
    ],
    [
      'a Kafka broker',
      () =>
        listening(
          createServer((socket) =>
            socket.once('data', (request) => {
              // Close the connection unless it is a Kafka request.
              if (request.readInt32BE(0) !== request.length - 4) return socket.destroy();
              const answer = Buffer.alloc(14);
              answer.writeInt32BE(10, 0);
              request.copy(answer, 4, 8, 12);
              return socket.write(answer);
            }),
          ),
        ),
      'a port for Kafka clients answers',
      'use the port of listener.grpc of a Relevo broker',
    ],
    [
      'a service that speaks first',
      () => listening(createServer((socket) => socket.write('SSH-2.0-OpenSSH_9.2\r\n'))),
      'an unknown service answers ("SSH-2.0-OpenSSH_9.2")',
      'use the port of listener.grpc of a Relevo broker',
    ],
    [
      'garbage',
      () =>
        listening(
          createServer((socket) => socket.once('data', () => socket.write(Buffer.alloc(64, 0xfe)))),
        ),
      'an unknown service answers ("....',
      'use the port of listener.grpc of a Relevo broker',
    ],
    [
      'a published port without a service behind it',
      () => listening(createServer((socket) => socket.destroy())),
      'connections are accepted and closed at once',
      'listen on 0.0.0.0',
    ],
    [
      'a port that never answers',
      () => listening(createServer()),
      'connections are accepted, but nothing is sent',
      'check whether the broker hangs',
    ],
  ];
  test.each(cases)('%s', async (_, listen, found, change) => {
    const bad = await complaint(await listen());
    expect(bad?.check).toBe('service');
    expect(bad?.found).toContain(found);
    expect(bad?.change).toContain(change);
  });
});

describe('brokers', () => {
  /** Starts nodes with the ids 1 to n. Each advertises its own address, unless `advertised` changes that. */
  async function nodes(
    options: readonly Partial<NodeOptions>[],
    advertised: (own: readonly string[]) => readonly string[] = (own) => own,
  ): Promise<readonly string[]> {
    let brokers: ReadonlyMap<number, string> = new Map();
    const own = await Promise.all(
      options.map((more, index) =>
        serving(nodeRoutes({ id: index + 1, brokers: () => brokers, ...more })),
      ),
    );
    brokers = new Map(advertised(own).map((address, index) => [index + 1, address]));
    return own;
  }

  const named = (checks: readonly Finding[], check: string): readonly Finding[] =>
    checks.filter((finding) => finding.check === check);

  test('a load balancer is fine as a bootstrap address', async () => {
    const begin = await balancer(await nodes([{}, {}]));
    const fine = await diagnose(begin);
    expect(named(fine.checks, 'service')[0]).toMatchObject({
      status: 'ok',
      found: 'brokers 1, 2 answer in turn; that is fine for a bootstrap address',
    });
    expect(named(fine.checks, 'advertised').map(({ status }) => status)).toEqual(['ok', 'ok']);
  });

  test('an advertised address with several brokers behind it', async () => {
    let brokers: ReadonlyMap<number, string> = new Map();
    const own = await Promise.all(
      [1, 2].map((id) => serving(nodeRoutes({ id, brokers: () => brokers }))),
    );
    const shared = await balancer(own);
    brokers = new Map([
      [1, own[0] ?? ''],
      [2, shared],
    ]);
    const { exitCode, checks } = await diagnose(own[0] ?? '');
    const [first, second] = named(checks, 'advertised');
    expect({ exitCode, first: first?.status }).toEqual({ exitCode: 1, first: 'ok' });
    expect(second).toMatchObject({
      status: 'fail',
      found:
        'brokers 1, 2 answer in turn: it is a load balancer, or a DNS name with several addresses',
    });
  });

  test('brokers of another cluster', async () => {
    const [here = ''] = await nodes([{}]);
    const [there = ''] = await nodes([{ clusterId: 'other' }]);
    const both = await diagnose(here, there);
    expect(both.exitCode).toBe(1);
    expect(named(both.checks, 'cluster-id')[0]).toMatchObject({
      status: 'fail',
      found: `the given addresses belong to different clusters: ${CLUSTER} (${here}), other (${there})`,
    });
    const [entry = ''] = await nodes([{}], (own) => [own[0] ?? '', there]);
    const advertised = await diagnose(entry);
    expect(named(advertised.checks, 'advertised')[1]).toMatchObject({
      status: 'fail',
      found: `a broker of another cluster answers (other, not ${CLUSTER})`,
    });
  });

  test('a reachable name whose advertised address is not reachable', async () => {
    const dead = await refusing();
    const [own = ''] = await nodes([{}], () => [dead]);
    const { exitCode, checks } = await diagnose(own);
    expect(exitCode).toBe(1);
    expect(named(checks, 'advertised-name')[0]).toMatchObject({
      status: 'fail',
      found: `broker 1 does not advertise this address. It redirects clients to ${dead}, but broker 1 cannot be reached there from this machine`,
      change: `set advertised.grpc of broker 1 to ${own}`,
    });
    expect(named(checks, 'advertised')[0]?.change).toContain(
      `set advertised.grpc of broker 1 to ${own}, where it is reachable`,
    );
  });

  test('a controller that is not a broker', async () => {
    const [broker = ''] = await nodes([{}]);
    const controller = await serving(
      nodeRoutes({ id: 9, brokers: () => new Map([[1, broker]]), roles: ['controller'] }),
    );
    const { checks } = await diagnose(controller);
    expect(named(checks, 'service')[0]).toMatchObject({
      status: 'warn',
      found:
        'controller 9, which is not a broker, answers; it has cluster metadata, but no records',
    });
    expect(named(checks, 'service')[0]?.change).toContain(broker);
  });

  test('different clocks and versions', async () => {
    const own = await nodes([{}, { aheadMs: 3000, version: '9.9.9' }, { aheadMs: -60_000 }]);
    const { exitCode, checks } = await diagnose(own[0] ?? '');
    expect(exitCode).toBe(1);
    expect(named(checks, 'clock').map(({ status }) => status)).toEqual(['ok', 'warn', 'fail']);
    expect(named(checks, 'clock')[1]?.found).toMatch(/^its clock is (29|30)\d\d ms ahead of/);
    expect(named(checks, 'version')[0]).toMatchObject({
      status: 'warn',
      found: `brokers ${VERSION} (1, 3), 9.9.9 (2); this program ${VERSION}`,
    });
  });

  test('a given address that fails is only a warning if another one works', async () => {
    const [own = ''] = await nodes([{}]);
    const { checks } = await diagnose(await refusing(), own);
    expect(named(checks, 'connect').map(({ status }) => status)).toEqual(['warn', 'ok']);
  });
});

describe('the command line', () => {
  test.each(['localhost', 'http://localhost:9093', 'localhost:99999', 'localhost:0'])(
    '%s is not a valid address',
    async (address) => {
      const { exitCode, stdout, stderr } = await relevo(['doctor', '--bootstrap', address]);
      expect({ exitCode, stdout }).toEqual({ exitCode: 2, stdout: '' });
      expect(stderr).toContain(`"${address}" is not a valid broker address`);
    },
  );

  test('--bootstrap accepts several addresses; the default is RELEVO_BOOTSTRAP', async () => {
    const [one, two] = [await refusing(), await refusing()];
    const { checks } = await diagnose(`${one},${two}`, one);
    expect(checks.map(({ subject }) => subject)).toEqual([one, one, two, two]);
    const env = { RELEVO_BOOTSTRAP: one };
    expect((await relevo(['doctor'], { env })).stdout).toContain(
      `FAIL  connect  ${one}: 127.0.0.1`,
    );
    const given = await relevo(['doctor', '--bootstrap', two], { env });
    expect(given.stdout).toContain(`FAIL  connect  ${two}`);
    expect(given.stdout).toMatch(/\n {6}-> start the broker/);
    expect(given.stdout).toMatch(/\n\nFAIL: 1 failure and 0 warnings in 2 checks\n$/);
    expect(given.exitCode).toBe(1);
  });
});

/** A transport that authenticates every call behaves like any other transport. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import type { BrokerId } from '@relevo/base/ids';
import type {
  CallContext,
  RpcChannel,
  RpcStreamSender,
  Method,
  RpcMethodKind,
  InjectableIoPorts,
  RpcRoute,
  Transport,
} from '@relevo/base/ports';
import { createRpcRoute } from '@relevo/base/ports';
import { peerAuthRpcPathOf, rawBytesRpcMethod } from '#compiled/security/peer-auth-routes';
import { PeerAuth } from '#compiled/security/peer-auth';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { transportContract } from '../../../base/test/transport-contract.ts';
import type { TransportWorld } from '../../../base/test/transport-contract.ts';

const secrets = [utf8Encode('a secret of this test, long enough')];

const forCluster = <Request, Response, Kind extends RpcMethodKind>(
  method: Method<Request, Response, Kind>,
): Method<Request, Response, Kind> => ({ ...method, audience: 'cluster' });

const clusterRoute = (createRpcRoute: RpcRoute): RpcRoute => ({
  ...createRpcRoute,
  method: forCluster(createRpcRoute.method),
});

/** Treats all methods as if they were for the cluster. */
function guarded(ports: InjectableIoPorts, nodeId: number): Transport {
  // The contract calls methods that nobody serves, and the caller must find out.
  const options = { nodeId, clusterId: 'contract', secrets, required: nodeId === 1 };
  const others = (): ReadonlyMap<BrokerId, string> => new Map();
  const members = new PeerAuth({ ...ports, others }, options);
  return {
    ...members.transport,
    dial: (address) => {
      const channel = members.transport.dial(address);
      const wrapped: RpcChannel = {
        address,
        call: (method, request, how) => channel.call(forCluster(method), request, how),
        subscribe: (method, request, events) =>
          channel.subscribe(forCluster(method), request, events),
        open: (method, events) => channel.open(forCluster(method), events),
        close: () => channel.close(),
      };
      return wrapped;
    },
    listen: (address, routes, name) =>
      ports.transport.listen(address, members.guard(routes.map(clusterRoute)), name),
  };
}

function makeWorld(lanes: number, windowBytes: number): TransportWorld {
  const world = new SimulationWorld({ seed: 'members', network: { lanes, windowBytes } });
  let server: InjectableIoPorts | undefined;
  let client: InjectableIoPorts | undefined;
  world.process('server').boot((ports) => (server = ports));
  world.process('client').boot((ports) => (client = ports));
  const made = new Map<string, Transport>();
  const booted = (
    name: string,
    ports: InjectableIoPorts | undefined,
    nodeId: number,
  ): Transport => {
    if (ports === undefined) throw new Error(`${name} has not booted yet`);
    const known = made.get(name) ?? guarded(ports, nodeId);
    made.set(name, known);
    return known;
  };
  return {
    get server() {
      return booted('server', server, 1);
    },
    get client() {
      return booted('client', client, 2);
    },
    get timers() {
      if (client === undefined) throw new Error('the client has not booted yet');
      return client.timers;
    },
    listenAddress: 'server:0',
    unusedAddress: 'server:9',
    run: (scenario) =>
      world.run(async () => {
        await world.until(
          'both have booted',
          () => server !== undefined && client !== undefined,
          10,
        );
        await scenario();
      }),
    dispose: () => undefined,
  };
}

transportContract('members, simulated', () => makeWorld(1, 2 ** 20));
transportContract('members, simulated, streams that overtake', () => makeWorld(5, 2 ** 16));

const text = { encode: utf8Encode, decode: utf8Decode };
const ECHO: Method<string, string, 'unary'> = {
  path: '/relevo.cluster.v1.Test/Echo',
  kind: 'unary',
  audience: 'cluster',
  request: text,
  response: text,
};

test('silent callers cannot keep members out', async () => {
  const world = new SimulationWorld({ seed: 'silent' });
  const boot = (name: string): Promise<InjectableIoPorts> =>
    new Promise((resolve) => world.process(name).boot(resolve));
  await world.run(async () => {
    const [server, member, outsider] = [
      await boot('server'),
      await boot('member'),
      await boot('x'),
    ];
    const routes = [createRpcRoute(ECHO, (said) => Promise.resolve(said))];
    await guarded(server, 1).listen('server:1', routes);
    const silent = outsider.transport.dial('server:1');
    const events = { onMessage: () => undefined, onEnd: () => undefined };
    for (let i = 0; i < 2_500; i++)
      silent.open(rawBytesRpcMethod(peerAuthRpcPathOf(ECHO.path), 'bidi'), events);
    await world.sleep(100);
    const channel = guarded(member, 2).dial('server:1');
    expect(await channel.call(ECHO, 'here', { deadlineMs: 1_000 })).toBe('here');
  });
});

test('the transport learns that a caller is a node only after its proof', async () => {
  const world = new SimulationWorld({ seed: 'proofs' });
  const boot = (name: string): Promise<InjectableIoPorts> =>
    new Promise((resolve) => world.process(name).boot(resolve));
  await world.run(async () => {
    const [server, member, outsider] = [
      await boot('server'),
      await boot('member'),
      await boot('x'),
    ];
    const proved: string[] = [];
    const told = (each: RpcRoute): RpcRoute =>
      each.kind === 'bidi'
        ? {
            ...each,
            handler: (stream: RpcStreamSender<unknown>, caller: CallContext) =>
              each.handler(stream, { ...caller, onProved: () => proved.push(caller.address) }),
          }
        : each;
    const options = { nodeId: 1, clusterId: 'contract', secrets, required: true };
    const members = new PeerAuth({ ...server, others: () => new Map() }, options);
    const routes = members.guard([createRpcRoute(ECHO, (said) => Promise.resolve(said))]).map(told);
    await server.transport.listen('server:1', routes);
    const refused = outsider.transport
      .dial('server:1')
      .call(ECHO, 'let me in', { deadlineMs: 1_000 });
    await expect(refused).rejects.toMatchObject({ code: 'CLUSTER_AUTHORIZATION_FAILED' });
    expect(proved).toEqual([]);
    const channel = guarded(member, 2).dial('server:1');
    expect(await channel.call(ECHO, 'here', { deadlineMs: 1_000 })).toBe('here');
    expect(proved).toHaveLength(1);
  });
});

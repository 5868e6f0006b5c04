/** An RPC without a route compiles, and fails only when it is called. */
import { readdirSync } from 'node:fs';
import { utf8Encode } from '@relevo/base/bytes';
import type { Method, Transport } from '@relevo/base/ports';
import { resolveConfig } from '@relevo/node/config/node-config';
import { SIMULATED_CLUSTER_SECRET } from '@relevo/simulation/simulated-cluster';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { SimulationWorld } from '@relevo/simulation/world';
import { createNode } from '#compiled/node';
import { expect, test } from 'vitest';

type Service = Record<string, Method<unknown, unknown>>;

async function declaredPaths(): Promise<string[]> {
  const generated = new URL('../../rpc/src/gen/', import.meta.url);
  const modules = await Promise.all(
    readdirSync(generated, { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.ts'))
      .map((file) => import(new URL(file, generated).href) as Promise<Record<string, Service>>),
  );
  return modules
    .flatMap((module) => Object.entries(module))
    .filter(([name]) => name.endsWith('Service'))
    .flatMap(([, service]) => Object.values(service).map(({ path }) => path));
}

/** What a node serves that is both broker and controller. */
async function servedPaths(): Promise<string[]> {
  const config = resolveConfig({
    file: {
      'cluster.id': 'routes',
      'node.id': 1,
      'log.dir': '/data',
      'listener.grpc': 'node:9093',
      'controller.quorum.voters': '1@node:9093',
      'cluster.secret.file': 'given',
    },
  });
  const paths: string[] = [];
  const world = new SimulationWorld({ seed: 1, limitMs: 60_000 });
  await world.run(async () => {
    world.process('node').boot((ports) => {
      const listen = ports.transport.listen.bind(ports.transport);
      const recording: Transport['listen'] = (address, routes, name) => {
        paths.push(...routes.map(({ method }) => method.path));
        return listen(address, routes, name);
      };
      ports.transport.listen = recording;
      const clusterSecrets = [utf8Encode(SIMULATED_CLUSTER_SECRET)];
      const node = createNode(config, { ...ports, codecs: simulatedCodecs, clusterSecrets });
      node.start().catch((error: unknown) => world.fail(error));
    });
    await world.until('the node listens', () => paths.length > 0, 10_000);
  });
  // Cluster services are served a second time, with authentication.
  return paths.filter((path) => !path.startsWith('/relevo.member.'));
}

test('every RPC in proto/ has exactly one route', async () => {
  expect((await servedPaths()).toSorted()).toEqual((await declaredPaths()).toSorted());
});

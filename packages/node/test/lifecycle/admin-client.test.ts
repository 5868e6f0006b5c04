/** Admin calls that brokers forward to the active controller, in a simulated world. */
import { ApiError } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { deleteTopicResponse } from '@relevo/rpc/gen/client/admin';
import { ControllerAdminService } from '@relevo/rpc/gen/cluster/controller-admin';
import { ControllerAdminClient } from '#compiled/lifecycle/admin-client';
import { StaleAdminRequestGuard } from '#compiled/lifecycle/change-order';
import { ControllerClient } from '#compiled/lifecycle/controller-client';
import { MetadataPublisher } from '#compiled/metadata/metadata-publisher';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';

const TOPIC_ID = 'A'.repeat(22);

/** Deletes the only topic twice. `disturb` is called at each call that reaches the controller. */
async function deletion(disturb: (world: SimulationWorld, call: number) => void): Promise<string> {
  const world = new SimulationWorld({ seed: 1 });
  return world.run(async () => {
    const boot = (name: string): Promise<InjectableIoPorts> =>
      new Promise((resolve) => world.process(name).boot(resolve));
    const controller = await boot('controller');
    const broker = await boot('broker');
    let exists = true;
    let count = 0;
    const refusal = new ApiError('UNKNOWN_TOPIC_OR_PARTITION', 'topic "t" does not exist');
    await controller.transport.listen('controller:1', [
      createRpcRoute(ControllerAdminService.deleteTopic, () => {
        disturb(world, ++count);
        if (!exists) return Promise.reject(refusal);
        exists = false;
        return Promise.resolve(deleteTopicResponse({ topicId: TOPIC_ID }));
      }),
    ]);
    const publisher = new MetadataPublisher(broker);
    const client = new ControllerClient(
      { ...broker, publisher },
      { controllers: () => ['controller:1'], sessionTimeoutMs: 1500 },
    );
    const deps = { ...broker, image: () => publisher.image() };
    const admin = new ControllerAdminClient(client, {
      ...deps,
      order: new StaleAdminRequestGuard(deps),
    });
    const ask = (): Promise<string> =>
      admin.deleteTopic('t').then(
        () => 'done',
        (error: unknown) => (error instanceof ApiError ? error.code : String(error)),
      );
    const first = await ask();
    return `${first}, ${await ask()}`;
  });
}

describe('a call to the active controller', () => {
  test('returns the result or the refusal', async () => {
    expect(await deletion(() => undefined)).toBe('done, UNKNOWN_TOPIC_OR_PARTITION');
  });

  test('reports an unknown outcome if an earlier attempt may have caused the refusal', async () => {
    const lost = (world: SimulationWorld, call: number): void => {
      if (call === 1) world.network.breakConnections('broker', 'controller');
    };
    expect(await deletion(lost)).toBe('REQUEST_TIMED_OUT, UNKNOWN_TOPIC_OR_PARTITION');
  });
});

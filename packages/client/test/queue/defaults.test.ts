/** The defaults that a queue gets from its first worker, and the settings that they leave alone. */
import { QueueSettingsService } from '@relevo/queues/services/queue-settings-service';
import { expect, test, vi } from 'vitest';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const [ATTEMPTS, INITIAL, MAX] = [
  'share.delivery.count.limit',
  'share.retry.backoff.ms',
  'share.retry.backoff.max.ms',
];

async function retryOf({ queues }: QueueWorld): Promise<unknown[]> {
  const { settings } = await queues.describe('crew');
  return [ATTEMPTS, INITIAL, MAX].map((name) => settings.find((each) => each.name === name)?.value);
}

async function afterJoin(scene: QueueWorld): Promise<unknown[]> {
  const { queue } = await scene.worker('joining');
  await queue.start();
  return retryOf(scene);
}

test(
  "a worker keeps an operator's settings, and a reset gives a queue's default",
  queueScenario(async (scene) => {
    await scene.queues.alter({
      group: 'crew',
      set: { [ATTEMPTS]: 2, [INITIAL]: 0 },
      mustExist: false,
    });
    expect(await afterJoin(scene)).toEqual(['2', '0', '300000']);
    await scene.queues.alter({ group: 'crew', unset: [ATTEMPTS, INITIAL] });
    expect(await retryOf(scene)).toEqual(['30', '100', '300000']);
  }),
);

test(
  "the brokers' own limit on attempts holds for queues",
  queueScenario(
    async (scene) => expect(await afterJoin(scene)).toEqual(['7', '100', '300000']),
    1,
    { 'group.share.delivery.count.limit': '7' },
  ),
);

// At this level no queue has all the defaults, so a reset leaves one as release 0.5 has stored it.
test.for([
  [{}, ['30', '100', '300000']],
  [{ [ATTEMPTS]: 12, [INITIAL]: 60_000 }, ['12', '60000', '3600000']],
] as const)('a queue in use with %o gets the defaults, but no shorter waits', ([set, expected]) =>
  queueScenario(async (scene) => {
    // The queue is from 0.4, which stored no defaults for retries.
    const defaults = vi
      .spyOn(QueueSettingsService.prototype, 'defaults', 'get')
      .mockReturnValue(new Map([['share.auto.offset.reset', 'earliest']]));
    await scene.write(1);
    scene.work(await scene.worker('a'));
    await scene.untilStarted(1);
    defaults.mockRestore();
    expect(await retryOf(scene)).toEqual(['5', '0', '3600000']);
    await scene.queues.alter({ group: 'crew', set: { 'share.paused': false, ...set } });
    expect(await afterJoin(scene)).toEqual(expected);
  }, 1)(),
);

/** What the balancer logs when a round ends early. A round is too short for a simulated election to hit it. */
import { Balancer } from '#compiled/controller/balancer';
import { notControllerError } from '#compiled/controller/controller-errors';
import { ApiError } from '@relevo/base/errors';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

/** The first round records that no broker is lost any more, and then plans the rebalance. */
const IMAGE = {
  ...EMPTY_IMAGE,
  balancer: { ...EMPTY_IMAGE.balancer, lost: [7], rebalance: 'requested' },
};

async function linesOf(execute: (balancer: Balancer) => Promise<void>): Promise<string[]> {
  const lines: string[] = [];
  const world = new SimulationWorld({
    seed: 1,
    logLevel: 'debug',
    onLog: ({ level, event }) => void lines.push(`${level}: ${event}`),
  });
  await world.run(async () => {
    const balancer: Balancer = new Balancer({
      ...(await world.boot('controller')),
      execute: () => execute(balancer),
      image: () => IMAGE,
      settings: { current: {} },
    });
    await world.sleep(700);
    balancer.stop();
  });
  return lines;
}

test.each([
  ['while it plans', (balancer: Balancer) => Promise.resolve(balancer.stop())],
  ['before a command', () => Promise.reject(notControllerError(undefined))],
  ['during a command', () => Promise.reject(new ApiError('NOT_CONTROLLER', 'outcome unknown'))],
])('a change of controller %s is no error', async (_, execute) => {
  expect(await linesOf(execute)).toEqual(['debug: the balancer was interrupted']);
});

test('a bug is an error, even if the controller has changed', async () => {
  const lines = await linesOf((balancer) => {
    balancer.stop();
    return Promise.reject(new TypeError('a bug'));
  });
  expect(lines).toEqual(['error: the balancer has failed']);
});

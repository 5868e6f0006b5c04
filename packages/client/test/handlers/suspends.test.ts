/** While a machine is suspended its monotonic clock stands still, so readers also ask the wall clock. */
import type { HandlingOptions, Relevo } from '@relevo/client';
import { describe, expect, test } from 'vitest';
import { upTo } from '../group/group-world.ts';
import type { GroupWorld, Instance } from '../group/group-world.ts';
import { handlerScenario } from './handler-world.ts';

interface Reader {
  run(options: HandlingOptions & { handler: (record: { offset: number }) => unknown }): unknown;
}

const INPUT = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
const COUNT = 2_000;

describe.each<[string, (client: Relevo) => Reader]>([
  ['a group', (client) => client.consumer(INPUT)],
  ['a queue', (client) => client.queue(INPUT)],
  ['a processor', (client) => client.processor(INPUT)],
])('%s', (_, create) => {
  /** Returns the offsets for which the instance starts its handler. */
  function work({ client, sleep }: Instance, onRecord = (): unknown => undefined): number[] {
    const started: number[] = [];
    create(client).run({
      handler: ({ offset }) => {
        started.push(offset);
        return onRecord() ?? sleep(0.1);
      },
    });
    return started;
  }

  const untilLast = ({ world }: GroupWorld, started: number[], withinMs: number): Promise<void> =>
    world.until('the last record is handled', () => started.includes(COUNT - 1), withinMs);

  test(
    'starts nothing after a suspend that another instance has handled',
    handlerScenario(async (scene, a) => {
      await scene.write(0, COUNT, 1);
      const resumed = Promise.withResolvers<void>();
      let wake: (() => void) | undefined;
      const atA: number[] = work(a, () => {
        if (atA.length !== 300) return undefined;
        wake = a.process.suspend();
        return resumed.promise;
      });
      await a.until(() => wake !== undefined);
      // A machine that resumes runs its programs before it hears from the network.
      const reconnect = scene.world.cut('a', scene.cluster.hosts, { out: true, into: true });
      const atB = work(await scene.instance('b'));
      await scene.world.sleep(60_000);
      expect(new Set([...atA, ...atB]).size).toBe(COUNT);
      const before = atA.length;
      wake?.();
      resumed.resolve();
      await scene.world.sleep(500);
      reconnect();
      await scene.world.sleep(10_000);
      expect(atA.slice(before)).toEqual([]);
      await scene.write(0, 400);
      await a.until(() => atA.length > before);
    }),
  );

  test.for([
    ['is set forward', 1],
    ['jumps with each record', COUNT],
  ] as const)('repeats and loses nothing if the wall clock %s', ([, jumps]) =>
    handlerScenario(async (scene, a) => {
      await scene.write(0, COUNT, 1);
      const started: number[] = work(a, () => {
        const count = started.length - 300;
        if (count > 0 && count <= jumps) a.process.clock.wallOffsetMs += 3_600_000;
      });
      await a.until(() => started.length > 300);
      await untilLast(scene, started, 3_000);
      await scene.world.sleep(5_000);
      expect(started.toSorted((x, y) => x - y)).toEqual(upTo(COUNT));
    })(),
  );
});

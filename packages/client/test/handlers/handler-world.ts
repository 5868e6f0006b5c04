/** The world of groups, with the topics "failed" and "invoices", and an instance whose warnings are kept. */
import { stringHeaders } from '@relevo/client';
import { groupScenario } from '../group/group-world.ts';
import type { GroupWorld, Instance } from '../group/group-world.ts';

interface Tools extends Instance {
  /** The fields of the warnings that contain the text. */
  readonly warnings: (text: string) => object[];
  readonly until: (isDone: () => boolean) => Promise<unknown>;
  /** Waits for this many records in "failed", and returns the value and the headers of each. */
  readonly deadLetters: (count: number) => Promise<string[]>;
}

export const forever = (): Promise<never> => new Promise(() => undefined);

export const handlerScenario = (
  run: (scene: GroupWorld, tools: Tools) => Promise<void>,
): (() => Promise<void>) =>
  groupScenario(
    async (scene) => {
      for (const topic of ['failed', 'invoices'])
        await scene.admin.admin.createTopic({ topic, partitions: 1 });
      const logged: [string, object][] = [];
      const ignore = (): void => undefined;
      const warn = (event: string, fields: object): void => void logged.push([event, fields]);
      const logger = { debug: ignore, info: ignore, error: ignore, warn, child: () => logger };
      await run(scene, {
        ...(await scene.instance('a', {}, { logger })),
        warnings: (text) =>
          logged.flatMap(([event, fields]) => (event.includes(text) ? fields : [])),
        until: (isDone) => scene.world.until(String(isDone), isDone, 60_000),
        deadLetters: async (count) => {
          const found: string[] = [];
          for await (const letter of scene.admin.consumer({
            topics: ['failed'],
            from: 'earliest',
          })) {
            found.push(`${String(letter.value)} ${JSON.stringify(stringHeaders(letter))}`);
            if (found.length === count) break;
          }
          return found;
        },
      });
    },
    { limitMs: 3 * 3_600_000, settings: { 'share.coordinator.state.topic.num.partitions': '1' } },
  );

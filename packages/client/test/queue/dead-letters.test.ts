/** Retries, discards and redrives through the brokers and the SDK, against a plain list of the letters that wait. */
import { DEAD_LETTER_HEADERS } from '@relevo/domain/queue-headers';
import type { RedriveRequest } from '@relevo/http-server/inspection/redrives';
import type { BrokerParts } from '@relevo/server/node-types';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { upTo } from '../group/group-world.ts';
import { queueScenario } from './queue-world.ts';
import type { QueueWorld } from './queue-world.ts';

const ERRORS = ['status code 503', 'status code 404', 'status code 401', 'no; "user"'];
const CREW = { topic: 'dead', group: 'crew' };

interface Letter {
  readonly value: string;
  readonly error: string;
  readonly partition: number;
  readonly offset: number;
}

function operatorOf(scene: QueueWorld, brokers: readonly BrokerParts[]) {
  const producer = scene.client.producer();
  const via = (broker = 0) => (brokers[broker] ?? expect.unreachable()).inspection;
  let written = 0;
  return {
    via,
    fail: async (errors: readonly string[], partition = 0, group = 'crew'): Promise<Letter[]> => {
      const letters = errors.map((error) => ({ error, partition, value: String(written++) }));
      const receipts = await producer.send(
        letters.map(({ error, value }) => ({
          topic: 'dead',
          partition,
          value,
          headers: {
            [DEAD_LETTER_HEADERS.group]: group,
            [DEAD_LETTER_HEADERS.topic]: 'jobs',
            [DEAD_LETTER_HEADERS.partition]: String(Number(value) % 2),
            [DEAD_LETTER_HEADERS.lastError]: error,
          },
        })),
      );
      return letters.map((letter, at) => ({ ...letter, offset: receipts[at]?.offset ?? -1 }));
    },
    settle: async (request: Partial<RedriveRequest>, broker = 0): Promise<number> => {
      const { topics } = await via(broker).redrives.run(INTERNAL_CALLER, {
        ...CREW,
        execute: true,
        ...request,
      });
      return topics[0]?.count ?? 0;
    },
    listed: async (): Promise<string[]> => {
      const values: string[] = [];
      const request = { ...CREW, limit: 7, reservation: { set: () => undefined } };
      let page = await via().deadLetters.read(INTERNAL_CALLER, { ...request, from: undefined });
      for (;;) {
        values.push(...page.letters.map(({ record }) => new TextDecoder().decode(record.value)));
        if (page.next === undefined) return values.sort();
        page = await via().deadLetters.read(INTERNAL_CALLER, { ...request, from: page.next });
      }
    },
    sent: async (): Promise<string[]> => {
      await scene.world.sleep(1_000);
      const ends = await scene.client.admin.listOffsets({
        topic: 'jobs',
        isolation: 'read_uncommitted',
      });
      const partitions = ends.map(({ partition, offset: until }) => ({
        topic: 'jobs',
        partition,
        from: { offset: 0 },
        until,
      }));
      const values: string[] = [];
      for await (const { value } of scene.client.consumer({
        partitions,
        isolation: 'read_committed',
      }))
        values.push(String(value));
      return values.sort();
    },
  };
}

function scenario(
  run: (operator: ReturnType<typeof operatorOf>, scene: QueueWorld) => Promise<void>,
  size: 1 | 3 = 1,
  settings = {},
): () => Promise<void> {
  const brokers: BrokerParts[] = [];
  return queueScenario(
    async (scene) => {
      await scene.client.admin.createTopic({ topic: 'dead', partitions: 2 });
      await scene.queues.create('crew', { topics: ['jobs'], deadLetterTopic: 'dead' });
      await scene.queues.redrive('crew');
      await run(operatorOf(scene, brokers), scene);
    },
    size,
    { 'transaction.state.log.num.partitions': '1', ...settings },
    (id) => ({
      components: (parts) => {
        brokers[id] = parts;
        return [];
      },
    }),
  );
}

const valuesOf = (letters: readonly Letter[]): string[] => letters.map(({ value }) => value).sort();

test.each(historySeeds(1, 0))(
  'no job is repeated or skipped, despite races and crashes: history %i',
  (seed) =>
    scenario(async ({ via, fail, settle, listed, sent }, { world, cluster, queues }) => {
      let state = 7_919 * (seed + 1);
      const below = (end: number): number => (state = (state * 48_271) % 2_147_483_647) % end;
      const anyError = (): string => ERRORS[below(ERRORS.length)] ?? '';
      const all: Letter[] = [];
      const retried: Letter[] = [];
      let waiting: Letter[] = [];
      for (const round of upTo(12)) {
        await fail([anyError()], below(2), 'another-queue');
        const fresh = await fail(upTo(1 + below(25)).map(anyError), below(2));
        all.push(...fresh);
        waiting = [...waiting, ...fresh].sort((a, b) => a.partition - b.partition);
        const group = round % 2 === 0 ? 'crew' : undefined;
        const summary = await via().deadLetters.summarize(INTERNAL_CALLER, { ...CREW, group });
        const errors = summary.errors.filter((row) => row.group === 'crew');
        expect(errors.flatMap(({ error, count }) => upTo(count).map(() => error)).sort()).toEqual(
          waiting.map(({ error }) => error).sort(),
        );

        const discards = below(3) === 0;
        const anyCall = (limit = Infinity): { chosen: Letter[]; run: () => Promise<number> } => {
          const { error, errorId } = errors[below(errors.length)] ?? expect.unreachable();
          const letters = all.filter(() => below(6) === 0);
          const choices: [Partial<RedriveRequest>, (letter: Letter) => boolean][] = [
            [{ errorId }, (letter) => letter.error === error],
            [{ errorContains: 'code 40' }, (letter) => letter.error.includes('code 40')],
            [{ letters }, (letter) => letters.includes(letter)],
          ];
          const [selection, isChosen] = choices[below(4)] ?? [undefined, () => true];
          const usesSdk = selection === undefined && !discards && below(3) > 0;
          return {
            chosen: waiting.filter(isChosen).slice(0, limit),
            run: async () =>
              usesSdk
                ? (await queues.redrive('crew', limit < Infinity ? { limit } : {})).redriven
                : settle({ ...selection, discards, limit }, below(3)),
          };
        };
        const isRace = round % 3 === 2;
        const calls = isRace ? upTo(3).map(() => anyCall()) : [anyCall(1 + below(12))];
        if (isRace) {
          const racing = Promise.allSettled(
            calls.map(({ run }) => world.sleep(below(40)).then(run)),
          );
          if (round % 2 === 1) {
            const victim = below(3);
            await world.sleep(below(80));
            await cluster.process(victim).kill({ unsynced: 'lose' });
            await world.sleep(3_000);
            cluster.boot(victim);
            await world.sleep(5_000);
          }
          // The calls of a killed broker never end.
          await Promise.race([racing, world.sleep(12_000)]);
          for (const { run } of calls) await run();
        } else for (const { run, chosen } of calls) expect(await run()).toBe(chosen.length);

        const settled = new Set(calls.flatMap(({ chosen }) => chosen));
        if (!discards) retried.push(...settled);
        waiting = waiting.filter((letter) => !settled.has(letter));
        await world.sleep(200);
        expect(await listed()).toEqual(valuesOf(waiting));
        const counts = await via().deadLetterCounts.of(INTERNAL_CALLER, ['crew']);
        expect(counts.get('crew')).toEqual({ count: waiting.length, isComplete: true });
      }
      expect(await queues.redrive('crew')).toMatchObject({ redriven: waiting.length });
      expect(await sent()).toEqual(valuesOf([...retried, ...waiting]));
    }, 3)(),
);

test(
  'any number of letters with one error fit into a position, and too many single ones are refused',
  scenario(
    async ({ fail, settle, sent }, { queues }) => {
      const all = await fail(upTo(1_500).map((n) => (n % 2 === 0 ? 'even' : 'odd')));
      const even = all.filter(({ error }) => error === 'even');
      expect(await settle({ errorContains: 'odd', discards: true })).toBe(750);
      await expect(settle({ letters: even.slice(1, 100) })).rejects.toThrow(
        'the oldest ones first',
      );
      const farApart = even.filter(({ offset }) => offset === 2 || offset === 1_400);
      expect(await settle({ letters: farApart })).toBe(2);
      expect(await sent()).toEqual(valuesOf(farApart));
      const later = await fail(['odd']);
      await queues.redrive('crew');
      expect(await sent()).toEqual(valuesOf([...even, ...later]));
    },
    1,
    { 'offset.metadata.max.bytes': '100' },
  ),
);

test(
  'retries that reach one broker at once all succeed',
  scenario(async ({ fail, settle, listed }) => {
    const letters = (await fail(ERRORS)).slice(1);
    expect(await Promise.all(letters.map((one) => settle({ letters: [one] })))).toEqual([1, 1, 1]);
    expect(await listed()).toEqual(['0']);
  }),
);

test(
  'a discard needs the ACLs of a redrive, except that for writing jobs',
  scenario(async ({ via, fail, listed }, { refused }) => {
    const letters = (await fail(ERRORS)).slice(1);
    const user = { ...INTERNAL_CALLER, principal: { kind: 'user', name: 'ann' } } as const;
    const run = (discards: boolean) =>
      via().redrives.run(user, { ...CREW, letters, discards, execute: true });
    for (const right of [
      'read topic dead',
      'read group crew.redrive',
      'write transactionalId crew.redrive',
    ]) {
      refused.add(right);
      await expect(run(true)).rejects.toMatchObject({
        code: expect.stringContaining('AUTHORIZATION'),
      });
      refused.clear();
    }
    refused.add('write topic jobs').add('describe topic dead');
    await expect(run(false)).rejects.toMatchObject({ code: 'TOPIC_AUTHORIZATION_FAILED' });
    expect(await listed()).toHaveLength(4);
    await run(true);
    expect(await listed()).toEqual(['0']);
    const counts = await via().deadLetterCounts.of(user, ['crew']);
    expect(counts.get('crew')).toMatchObject({ count: 0, isComplete: false });
  }),
);

test(
  'letters behind an open transaction make the count and the summary incomplete',
  scenario(async ({ via, fail }, { client }) => {
    await client.producer({ transactionalId: 'slow' }).transaction(async (open) => {
      await open.send({ topic: 'dead', partition: 0, value: 'other' });
      await fail(ERRORS);
      const reason = expect.stringContaining('an open transaction hides partition 0');
      const counts = await via().deadLetterCounts.of(INTERNAL_CALLER, ['crew']);
      expect(counts.get('crew')).toEqual({ count: 0, isComplete: false, reason });
      expect(await via().deadLetters.summarize(INTERNAL_CALLER, CREW)).toMatchObject({
        notes: [reason],
      });
    });
  }),
);

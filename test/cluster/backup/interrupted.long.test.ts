/** The commands for backups are killed at each of their steps, and repeated. */
import { readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { killAtEachStep } from '../../lib/kill-at-each-step.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { operate } from './operator.ts';

const TIMEOUT_MS = 300_000;

async function site(store: string, settings = {}) {
  const operator = await operate(store, { settings });
  const env = { RELEVO_BOOTSTRAP: operator.cluster.bootstrap.join() };
  /** What `doctor` has to say against the archive. */
  const complaints = async (): Promise<string[]> =>
    (await relevo(['doctor'], { env })).stdout.match(/^(warn|fail)\w* +archive .*/gm) ?? [];
  const fill = async (topic: string): Promise<string> => {
    await operator.ok(`topic create ${topic} -p 1`);
    await operator.ok(`produce ${topic}`, { stdin: `one\ntwo\nthe last of ${topic}.\n` });
    await operator.ok(`consume ${topic} --group of-${topic} --from earliest --max 1`);
    return (await operator.json('backup create')).id;
  };
  /** Restored partitions may still be loading, and nothing else may be wrong. */
  const between = async (): Promise<void> =>
    expect((await complaints()).filter((line) => !line.includes('still loading'))).toEqual([]);
  return { ...operator, env, complaints, fill, between };
}

const holds = (store: string, text: string): boolean =>
  readdirSync(store, { recursive: true, encoding: 'utf8' })
    .map((name) => join(store, name))
    .some((path) => statSync(path).isFile() && readFileSync(path).includes(text));

test.each(['create', 'verify', 'reset --execute'])(
  'backup %s',
  async (verb) => {
    const { ok, json, env, fill, between, complaints } = await site(storeDirectory());
    await fill('orders');
    const { outcome } = await killAtEachStep(async () => ({
      line: `backup ${verb}`,
      env,
      between,
      outcome: async () => {
        if (verb.startsWith('reset')) await ok('backup create');
        return [(await json('backup verify')).intact, await complaints()];
      },
    }));
    expect(outcome).toEqual([true, []]);
  },
  TIMEOUT_MS,
);

test.each([
  ['--as', [0, 1, 2], ''],
  ['--groups', [0, 1, 2], 'TOPIC,0,1\n'],
])(
  'backup restore --topic %s',
  async (option, offsets, positions) => {
    const { ok, env, fill, between, complaints } = await site(storeDirectory());
    const { outcome, steps } = await killAtEachStep(async (trial) => {
      const topic = `orders-${trial}`;
      const name = option === '--as' ? `copy-${trial}` : topic;
      const point = await fill(topic);
      await ok(`topic delete ${topic}`);
      return {
        line: `backup restore ${point} --topic ${topic} ${option} ${name === topic ? 'point' : name}`,
        env,
        between,
        outcome: async () => ({
          offsets: [...(await ok(`consume ${name} --json`)).matchAll(/"offset":(\d+)/g)].map(
            ([, offset]) => Number(offset),
          ),
          positions: (await relevo(['group', 'export', `of-${topic}`], { env })).stdout.replace(
            name,
            'TOPIC',
          ),
          complaints: await complaints(),
        }),
      };
    });
    expect(outcome).toEqual({ offsets, positions, complaints: [] });
    expect(steps).toContain('after RestoreTopicAt 1');
  },
  TIMEOUT_MS,
);

test(
  'backup restore --execute, while the old cluster makes more points',
  async () => {
    const store = storeDirectory();
    const old = await site(store);
    await old.fill('orders');
    const { outcome, steps } = await killAtEachStep(async () => {
      const fresh = await site(store, { 'backup.restore.wait': true });
      return {
        line: 'backup restore latest --execute',
        env: fresh.env,
        between: async () => {
          await old.ok('backup create');
          const { restoredFrom } = await fresh.json('backup status');
          const said = (await fresh.complaints()).join();
          expect(said.includes('waits for its restore'), said).toBe(restoredFrom === '');
          if (restoredFrom === '') return;
          expect(await fresh.ok('backup restore latest')).toMatch(
            new RegExp(`(all|still loading .*) of point ${restoredFrom}`),
          );
        },
        outcome: async () => {
          const read = await fresh.ok('consume orders --group of-orders --max 1');
          const complaints = await fresh.complaints();
          await fresh.cluster.broker(1).kill();
          return [read.split('\n')[0], complaints];
        },
      };
    });
    expect(outcome).toEqual(['two', []]);
    expect(steps).toContain('after RestoreCluster 2');
  },
  TIMEOUT_MS,
);

test.each(['delete TOPIC --purge', 'purge TOPIC'])(
  'topic %s --erase-backups',
  async (words) => {
    const store = storeDirectory();
    const { ok, fails, env, fill, between } = await site(store);
    const { outcome, steps } = await killAtEachStep(async (trial) => {
      const topic = `people-${trial}`;
      await fill(topic);
      if (words.startsWith('purge')) await ok(`topic delete ${topic}`);
      expect(holds(store, `the last of ${topic}.`)).toBe(true);
      return {
        line: `topic ${words.replace('TOPIC', topic)} --erase-backups`,
        env,
        between,
        outcome: async () => holds(store, `the last of ${topic}.`),
      };
    });
    expect(outcome).toBe(false);
    expect(steps).toContain('before EraseTopic 1');
    expect(await fails(`topic ${words.replace('TOPIC', 'typo')} --erase-backups`)).toContain(
      'typo',
    );
  },
  TIMEOUT_MS,
);

test(
  'backup release',
  async () => {
    const store = storeDirectory();
    const { ok, fails, json, env, between } = await site(store);
    const { outcome } = await killAtEachStep(async () => {
      // A reset leaves a folder behind, which is silent once it has no heartbeat.
      await ok('backup list');
      const { generation } = await json('backup status');
      await ok('backup reset --execute');
      rmSync(join(store, generation, 'heartbeats'), { recursive: true, force: true });
      return {
        line: `backup release ${generation} --execute`,
        env,
        between,
        outcome: async () => (await ok('backup folders')).includes(generation),
      };
    });
    expect(outcome).toBe(false);
    expect(await fails('backup release test-cluster --execute')).toContain('has no folder');
  },
  TIMEOUT_MS,
);

test(
  'backup drill',
  async () => {
    const [store, temporary] = [storeDirectory(), storeDirectory()];
    const { fill, between } = await site(store);
    await fill('orders');
    const { outcome } = await killAtEachStep(
      async () => ({
        line: `backup drill --set archive.store=${store}`,
        env: { TMPDIR: temporary },
        between,
        outcome: async ({ output }) => [/orders +1 +3 /.test(output), readdirSync(temporary)],
      }),
      // The drill's broker is in the same process, and its own calls are no steps of the command.
      {
        only: (step) =>
          / (AlterBrokerSettings|ListPoints|RestoreCluster|DescribeArchive) 1/.test(step),
      },
    );
    expect(outcome).toEqual([true, []]);
  },
  TIMEOUT_MS,
);

/** Each command that changes a mirror is killed at each of its steps, and then repeated. */
import { expect, test } from 'vitest';
import { killAtEachStep, runCommand } from '../../lib/kill-at-each-step.ts';
import { until } from '../../lib/wait.ts';
import { Site } from './two-sites.ts';

const [east, west] = await Promise.all([Site.start('east'), Site.start('west')]);
const SOON = { timeout: 30_000, interval: 100 };

interface Row {
  /** What follows `relevo mirror`. `§` is the name of the mirror, and of its topic. */
  readonly line: string;
  /** The call that makes the change. */
  readonly call: string;
  /** Default: west, which mirrors east. */
  readonly at?: Site;
  /** Prepares a trial, in which east has the topic with the record `old`. */
  readonly prepare: (name: string) => Promise<unknown>;
  readonly outcome: object;
}

const following = (name: string) => west.follow(east, name);
const after =
  (...lines: string[]) =>
  async (name: string) => {
    await following(name);
    for (const line of lines) await west.run(`mirror ${line.replace('§', name)}`);
  };
async function failedOver(name: string): Promise<void> {
  await after('failover § --force')(name);
  await west.write(name, 'west');
  await east.write(name, 'east');
}
const ended = (state: string, more = {}) => ({ state, frozen: false, records: ['old'], ...more });

const ROWS: readonly Row[] = [
  {
    line: `create § --from ${east.kafka} --topics §`,
    call: 'CreateMirror',
    prepare: async () => undefined,
    outcome: ended('mirroring'),
  },
  {
    line: 'alter § --rate 1MB',
    call: 'AlterMirror',
    prepare: following,
    outcome: ended('mirroring', { rate: 1e6 }),
  },
  { line: 'pause §', call: 'AlterMirror', prepare: following, outcome: ended('paused') },
  {
    line: 'resume §',
    call: 'AlterMirror',
    prepare: after('pause §'),
    outcome: ended('mirroring'),
  },
  {
    line: 'resync § --topics §',
    call: 'ResyncMirror',
    prepare: following,
    outcome: ended('mirroring'),
  },
  {
    line: 'promote § --execute --quiet-time 1ms',
    call: 'PromoteMirror',
    prepare: following,
    outcome: ended('promoted'),
  },
  {
    line: 'failover § --force',
    call: 'FailOverMirror',
    prepare: following,
    outcome: ended('promoted'),
  },
  {
    line: 'switch § --execute',
    call: 'SwitchMirror',
    prepare: following,
    outcome: ended('promoted', { frozen: true }),
  },
  {
    line: 'switch § --cancel',
    call: 'SwitchMirror',
    prepare: async (name) => {
      await following(name);
      await east.run(`topic alter ${name} --config topic.frozen=true`);
    },
    outcome: ended('mirroring'),
  },
  {
    line: `rejoin § --from ${west.kafka} --topics § --execute`,
    call: 'RejoinMirror',
    at: east,
    prepare: failedOver,
    outcome: ended('mirroring', { records: ['old', 'west'], saved: [['east']] }),
  },
  {
    line: 'rejoin § --end-drill --execute',
    call: 'RejoinMirror',
    prepare: failedOver,
    outcome: ended('mirroring', { records: ['old', 'east'], saved: [['west']] }),
  },
];

async function stateOf(site: Site, name: string) {
  const mirror = (await site.client.admin.mirrors.list()).find((one) => one.name === name);
  return { state: mirror?.topics[0]?.state, frozen: await east.isFrozen(name), mirror };
}

/** The brokers go on after a kill, so this compares the doctors with a state that has lasted while they ran. */
async function checkDoctors(site: Site, name: string): Promise<void> {
  const { state, frozen, atEast, atSite } = await until('a lasting state', async () => {
    const before = await stateOf(site, name);
    const [first, second] = await Promise.all([east.doctor(), site.doctor()]);
    const now = await stateOf(site, name);
    const isSame = now.state === before.state && now.frozen === before.frozen;
    return isSame && { ...now, atEast: first, atSite: second };
  });
  const isBetweenSites = state === 'promoting' || (frozen && state === 'mirroring');
  expect(atEast.exitCode, atEast.text).toBe(Number(frozen));
  expect(atSite.exitCode, atSite.text).toBe(Number(isBetweenSites));
  expect(atSite.text.includes('it is paused')).toBe(state === 'paused');
  expect(atSite.text.includes('rejoin has not finished')).toBe(state === 'rejoining');
}

let trials = 0;
async function newTopic(): Promise<string> {
  for (const site of [west, east]) await site.clear();
  const name = `t${trials++}`;
  await east.write(name, 'old');
  return name;
}

test.each(ROWS.map((row) => [row.line.replace(/ --from \S+/, ''), row] as const))(
  'mirror %s',
  async (_, { line, call, at = west, prepare, outcome }) => {
    const result = await killAtEachStep(async () => {
      const name = await newTopic();
      await prepare(name);
      return {
        line: `mirror ${line.replaceAll('§', name)}`,
        env: at.env,
        between: () => checkDoctors(at, name),
        outcome: async ({ output }) => {
          const { state, frozen, mirror } = await stateOf(at, name);
          const source = at === west ? east : west;
          await expect.poll(() => at.read(name), SOON).toEqual(await source.read(name));
          const stranded = (await at.client.admin.listTopics()).filter(({ topic }) =>
            topic.startsWith('stranded.'),
          );
          for (const { topic } of stranded) expect(output).toContain(topic);
          await checkDoctors(at, name);
          return {
            state,
            frozen,
            rate: mirror?.definition?.options?.bytesPerSecond,
            records: await at.read(name),
            saved: await Promise.all(stranded.map(({ topic }) => at.read(topic))),
          };
        },
      };
    });
    expect(result.outcome).toEqual({ rate: 0, saved: [], ...outcome });
    expect(result.steps).toEqual(expect.arrayContaining([`before ${call} 1`, `after ${call} 1`]));
  },
);

// A name that does not exist may be a typo, so the repetition of a deletion that has worked says so.
test.each([
  ['before DeleteMirror 1', 0, 'deleted mirror'],
  ['after DeleteMirror 1', 1, 'does not exist'],
])('mirror delete, killed %s', async (step, exitCode, message) => {
  const name = await newTopic();
  await following(name);
  const command = { line: `mirror delete ${name} --delete-topics`, env: west.env };
  expect((await runCommand(command, { step, signal: 'SIGKILL' })).steps).toContain(step);
  await checkDoctors(west, name);
  expect(await runCommand(command)).toMatchObject({
    exitCode,
    output: expect.stringContaining(message),
  });
  expect(await west.client.admin.mirrors.list()).toEqual([]);
  expect(await west.run('topic list')).not.toContain(name);
});

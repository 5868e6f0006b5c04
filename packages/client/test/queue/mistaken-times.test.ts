/** Times that are valid, but probably not what was meant. They work as given, with a warning. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';

test(
  'a deliverAt that is a delay, or is in seconds, is due at once with one warning',
  queueScenario(async (scene) => {
    const lines = scene.world.recordLines();
    const { timestamp } = await scene.client.producer().send({ topic: 'jobs', value: '' });
    const seconds = Math.floor(timestamp / 1000) + 60;
    const cases: [object, string?][] = [
      [{ deliverAt: 60_000 }, 'looks like a delay'],
      [{ deliverAt: 30 * 86_400_000 }, 'looks like a delay'],
      [{ deliverAt: new Date(seconds) }, `looks like seconds`],
      [{ headers: { 'relevo-deliver-at': `${seconds}` } }, `${seconds}000`],
      [{ deliverAt: 0 }],
      [{ deliverAt: timestamp - 86_400_000 }],
    ];
    for (const [n, [fields, advice]] of cases.entries()) {
      const { client } = await scene.worker(`p${n}`);
      const record = { topic: 'jobs', value: '', ...fields };
      for (const _ of [1, 2]) await client.producer().send(record);
      const warnings = lines.filter(
        ({ level, process }) => level === 'warn' && process === `p${n}`,
      );
      expect(warnings.map(({ event }) => event)).toEqual(
        advice === undefined ? [] : [expect.stringContaining(advice)],
      );
    }
    scene.work(await scene.worker('a'));
    await scene.untilStarted(1 + 2 * cases.length);
  }),
);

test(
  'a schedule in another dialect, unit or zone is declared and listed with a warning',
  queueScenario(async (scene) => {
    const lines = scene.world.recordLines();
    const daily = '0 9 * * *';
    const cases: [object, RegExp?][] = [
      [{ cron: '0 10 * * ? *' }, /EventBridge.*"0 10 \* \* \*"/],
      [{ cron: ' 0  9 ? * 2-6 *' }, /EventBridge.*"0 9 \* \* MON-FRI"/],
      [{ cron: '0 15 10 ? * 6#3' }, /Quartz.*"0 15 10 \* \* FRI#3"/],
      [{ cron: '0 9 ? * 1' }, /Quartz.*"0 9 \* \* SUN"/],
      [{ cron: daily, timeZone: 'BST' }, /Bangladesh.*Europe\/London/],
      [{ cron: daily, timeZone: 'ist' }, /India.*Europe\/Dublin/],
      [{ cron: daily, timeZone: 'EST' }, /daylight saving.*America\/New_York/],
      [{ cron: daily, timeZone: 'Etc/GMT+2' }, /behind UTC.*Etc\/GMT-2/],
      [{ cron: '0 10 * * ? *', timeZone: 'BST' }, /EventBridge.*Bangladesh/],
      [{ everyMs: 86_400 }, /seconds.*86400000/],
      [{ everyMs: 1500 }],
      [{ cron: '0 0 12 * * ?', timeZone: 'CET' }],
      [{ cron: '0 15 10 ? * MON#2', timeZone: 'UTC' }],
      [{ cron: '0 9 * * 1-5', timeZone: 'Europe/London' }],
    ];
    const declare = (timing: object): Promise<{ nextMs: number }> =>
      scene.client.producer().schedule({ topic: 'jobs', value: '' }, { name: 'one', ...timing });
    for (const [timing, advice] of cases) {
      lines.length = 0;
      await declare(timing);
      const [{ warning }] = await scene.client.admin.schedules.list();
      const logged = lines.filter(({ process, level }) => process === 'admin' && level === 'warn');
      expect([warning, logged[0]?.event]).toEqual(
        [1, 2].map(() => advice && expect.stringMatching(advice)),
      );
    }
    const { nextMs } = await declare({ cron: daily, timeZone: 'BST' });
    expect(new Date(nextMs).getUTCHours()).toBe(3);
    await expect(declare({ cron: '0 18 ? * MON-FRI *' })).rejects.toThrow(
      /not valid.*EventBridge.*"0 18 \* \* MON-FRI"/,
    );
  }),
);

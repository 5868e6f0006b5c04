/** Times that are valid, but probably not what was meant. */
import { expect, test } from 'vitest';
import { queueScenario } from './queue-world.ts';

test(
  'a deliverAt that is a delay, or is in seconds, is refused',
  queueScenario(async (scene) => {
    const send = async (fields: object) =>
      scene.client.producer().send({ topic: 'jobs', value: '', ...fields });
    const { timestamp } = await send({});
    const seconds = Math.floor(timestamp / 1000) + 60;
    const cases: [object, string][] = [
      [{ deliverAt: 60_000 }, 'looks like a delay'],
      [{ deliverAt: 30 * 86_400_000 }, 'looks like a delay'],
      [{ deliverAt: new Date(seconds) }, `looks like seconds`],
      [{ headers: { 'relevo-deliver-at': `${seconds}` } }, `${seconds}000`],
    ];
    for (const [fields, advice] of cases) await expect(send(fields)).rejects.toThrow(advice);
    await send({ deliverAt: 0 });
    await send({ deliverAt: timestamp - 86_400_000 });
    // The headers of a stored record are bytes, and can be passed on.
    const copy = await send({ headers: [['relevo-deliver-at', Buffer.from('60000')]] });
    expect(copy.offset).toBeLessThan(4);
    scene.work(await scene.worker('a'));
    await scene.untilStarted(4);
  }),
);

test(
  'a schedule in another dialect, unit or zone is refused, and each advice is taken',
  queueScenario(async (scene) => {
    const daily = '0 9 * * *';
    const cases: [object, RegExp?][] = [
      [{ cron: '0 10 * * ? *' }, /EventBridge.*"0 10 \* \* \*"/],
      [{ cron: ' 0  9 ? * 2-6 *' }, /EventBridge.*"0 9 \* \* MON-FRI"/],
      [{ cron: '0 15 10 ? * 6#3' }, /Quartz.*"0 15 10 \* \* FRI#3"/],
      [{ cron: '0 9 ? * 1' }, /Quartz.*"0 9 \* \* SUN"/],
      [{ cron: daily, timeZone: 'BST' }, /Bangladesh.*Europe\/London/],
      [{ cron: daily, timeZone: 'ist' }, /India.*Europe\/Dublin/],
      [{ cron: daily, timeZone: 'EST' }, /daylight saving.*America\/New_York/],
      [{ cron: daily, timeZone: 'Etc/GMT+2' }, /behind UTC.*Johannesburg.*Noronha/],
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
      if (advice === undefined) {
        await declare(timing);
        continue;
      }
      const message = await declare(timing).then(() => 'declared', String);
      expect(message).toMatch(advice);
      const meant = [
        ...message.matchAll(/write "(?<cron>[^"]+)"|write (?<ms>\d+)|(?<zone>\b[A-Z][a-z]+\/\w+)/g),
      ].filter(([text]) => !text.startsWith('Etc/'));
      expect(meant).not.toEqual([]);
      for (const { groups } of meant) {
        const { cron = daily, ms, zone: timeZone } = groups;
        await declare(ms === undefined ? { cron, timeZone } : { everyMs: Number(ms) });
      }
    }
    for (const hours of Array.from({ length: 23 }, (_, at) => at - 11).filter(Boolean)) {
      const timeZone = `Etc/GMT${hours > 0 ? '+' : ''}${hours}`;
      const message = await declare({ cron: daily, timeZone }).then(() => 'declared', String);
      const [, city] = /write (\w+\/\w+)/.exec(message);
      const { nextMs } = await declare({ cron: daily, timeZone: city });
      expect(new Date(nextMs).getUTCHours()).toBe((9 - hours + 24) % 24);
    }
    await expect(declare({ cron: '0 18 ? * MON-FRI *' })).rejects.toThrow(
      /not valid.*EventBridge.*"0 18 \* \* MON-FRI"/,
    );
  }),
);

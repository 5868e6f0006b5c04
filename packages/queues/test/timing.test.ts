import { expect, test } from 'vitest';
import { validateScheduleTiming, nextScheduledTime } from '#compiled/schedules/timing';

const STEP_MS = 10 * 60_000;
const DAY_MS = 86_400_000;

/** Each has both changes of 2027. Lord Howe shifts by 30 minutes, Troll by two hours, Santiago and Nuuk at midnight. */
const ZONES = [
  ['Europe/Berlin', '03-28', '10-31'],
  ['America/New_York', '03-14', '11-07'],
  ['Australia/Lord_Howe', '04-03', '10-02'],
  ['Antarctica/Troll', '03-28', '10-31'],
  ['America/Santiago', '04-04', '09-05'],
  ['America/Nuuk', '03-28', '10-31'],
];
/** An expression, whether its times are fixed, and the local times that it means. */
const EXPRESSIONS: [string, boolean, RegExp][] = [
  ['30 2 * * *', true, / 02:30/],
  ['0 0 * * *', true, / 00:00/],
  ['30 23 * * SAT', true, /Sat.* 23:30/],
  ['0,40 1-3 * * *', true, / 0[123]:[04]0/],
  ['*/10 * * * *', false, /./],
  ['30 * * * *', false, /:30:/],
  ['*/20 1,2 * * SUN', false, /Sun.* 0[12]:[024]0/],
  ['0 */2 * * MON', false, /Mon.* \d[02468]:00:/],
];

test.each(ZONES)('cron in %s ticks like a daemon that watches the clock', (timeZone, ...days) => {
  const clock = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'short' });
  for (const day of days) {
    const startMs = Date.parse(`2027-${day}`) - 2 * DAY_MS;
    const times = Array.from({ length: (5 * DAY_MS) / STEP_MS }, (_, at) => startMs + at * STEP_MS);
    const shown = times.map((ms) => Date.parse(`${clock.format(ms)}Z`));
    expect(shown.at(-1) - shown[0]).not.toBe(times.at(-1) - times[0]);
    for (const [cron, isFixed, means] of EXPRESSIONS) {
      const matches = (localMs) => means.test(new Date(localMs).toUTCString());
      let highest = shown[0];
      const ticks = times.filter((_, at) => {
        const passed = [];
        while (highest < shown[at]) passed.push((highest += STEP_MS));
        return (isFixed ? passed : [shown[at]]).some(matches);
      });
      const isNearChange = (at) => Math.abs(shown[at + 8] - shown[at - 8] - 16 * STEP_MS) > 0;
      const starts = times.filter(
        (ms, at) => ms < ticks.at(-1) && (at % 41 === 0 || isNearChange(at)),
      );
      expect(
        starts.map((ms) => nextScheduledTime({ cron, timeZone }, ms)),
        `${cron} on ${day}`,
      ).toEqual(starts.map((ms) => ticks.find((tick) => tick > ms)));
    }
  }
});

test.each([
  [{ everyMs: 3_600_000 }, '2027-02-05T11:00Z'],
  [{ cron: '0 0 29 2 *' }, '2028-02-29T00:00Z'],
  [{ cron: '0 0 * 2 MON#5' }, '2044-02-29T00:00Z'],
  [{ cron: '0 0 L * *' }, '2027-02-28T00:00Z'],
  [{ cron: '0 0 13 * MON' }, '2027-02-08T00:00Z'],
  [{ cron: ' 0/7  * * * * *' }, '2027-02-05T10:20:07Z'],
  [{ cron: '@daily', timeZone: 'Asia/Kathmandu' }, '2027-02-05T18:15Z'],
  [{ cron: '* 9 1 7 *', timeZone: 'Europe/London' }, '2027-07-01T08:00Z'],
])('%j next ticks at %s', (timing, time) => {
  expect(
    nextScheduledTime(validateScheduleTiming(timing), Date.parse('2027-02-05T10:20:00.5Z')),
  ).toBe(Date.parse(time));
});

test.each([
  [{ cron: '0 0 30 2 *' }, '"0 0 30 2 *" never fires'],
  [{ cron: '0 0 1 * +1#5' }, 'never fires'],
  [
    { cron: '* * 2 * 3 0L', timeZone: 'Europe/Berlin' },
    'never fires in the time zone Europe/Berlin',
  ],
  [{ cron: '61 * * * *' }, '"61 * * * *" is not valid: Invalid value for minute'],
  [{ cron: '*/0 * * * *' }, 'not valid'],
  [{ cron: '0 0 0 1 1 * 2030' }, 'not valid'],
  [{ cron: '2030-01-01T00:00:00' }, 'not valid'],
  [{ cron: '' }, 'not valid'],
  [{ cron: '* * * * *', timeZone: 'Europe/Berlim' }, '"Europe/Berlim" is unknown'],
  [{ cron: '* * * * *', timeZone: '+01:00' }, 'is unknown'],
  [{ everyMs: 999 }, 'everyMs is 999'],
  [{ everyMs: 1000, timeZone: 'UTC' }, 'either'],
  [{ everyMs: 1000, cron: '* * * * *' }, 'either'],
  [{}, 'either'],
])('%j is refused', (timing, message) => {
  expect(() => validateScheduleTiming(timing)).toThrow(message);
});

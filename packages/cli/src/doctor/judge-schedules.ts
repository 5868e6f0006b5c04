/** Reports the schedules that a wrong clock has stopped. */
import { shellArguments } from '@relevo/base/shell-words';
import { WAITS_FOR_CLOCK } from '@relevo/domain/schedules';
import { isoTime } from '../time.ts';
import { plural } from '../units.ts';
import type { Facts } from './facts.ts';
import { trouble, type Finding } from './findings.ts';

export function judgeSchedules({ given }: Facts): Finding[] {
  const all = given.find(({ schedules }) => schedules)?.schedules ?? [];
  const [first, ...more] = all.filter(({ problem }) => problem === WAITS_FOR_CLOCK);
  if (first === undefined) return [];
  const { topic, name, nextMs } = first;
  const others =
    more.length > 0 ? `; relevo schedule list shows ${plural(more.length, 'other')}` : '';
  const found = `${topic}/${name} has run at a later time than the clock shows, and waits until ${isoTime(nextMs)}${others}`;
  const change = `check the clocks. If they are right: relevo schedule remove ${shellArguments(topic, name)}, and declare it again`;
  return [trouble('warn', 'schedules', 'cluster', { found, change })];
}

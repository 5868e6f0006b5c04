/** Reports the schedules that a wrong clock has stopped. */
import { shellArguments } from '@relevo/base/shell-words';
import { SCHEDULE_AHEAD_OF_CLOCK_PROBLEM } from '@relevo/domain/schedules';
import { isoTime } from '../time.ts';
import { formatCountWithNoun } from '../units.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

export function diagnoseSchedules({ given }: DoctorClusterFacts): DoctorFinding[] {
  const all = given.find(({ schedules }) => schedules)?.schedules ?? [];
  const [first, ...more] = all.filter(({ problem }) => problem === SCHEDULE_AHEAD_OF_CLOCK_PROBLEM);
  if (first === undefined) return [];
  const { topic, name, nextMs } = first;
  const others =
    more.length > 0
      ? `; relevo schedule list shows ${formatCountWithNoun(more.length, 'other')}`
      : '';
  const found = `${topic}/${name} has run at a later time than the clock shows, and waits until ${isoTime(nextMs)}${others}`;
  const change = `check the clocks. If they are right: relevo schedule remove ${shellArguments(topic, name)}, and declare it again`;
  return [problemFinding('warn', 'schedules', 'cluster', { found, change })];
}

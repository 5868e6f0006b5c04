import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import { expect, test } from 'vitest';
import { redactCoordinatorRecordForMirror } from '#compiled/carried/masks';

test("a team's mirror sees only the schedules of its own topics", () => {
  const shown = ['own', 'other'].map((topicId) => {
    const record = { key: Buffer.from(`schedule/${topicId}/name`), value: Buffer.from('row') };
    redactCoordinatorRecordForMirror(
      { showsSchedules: (id) => id === 'own' },
      SCHEDULES_TOPIC,
      record,
    );
    return Buffer.concat([record.key, record.value]).toString().replaceAll(/\W/g, '');
  });
  expect(shown).toEqual(['scheduleownnamerow', '']);
});

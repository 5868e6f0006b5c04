/** Each cell of the table "What applications see" in docs/operating/failover.md, with real brokers and PostgreSQL. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ROOT } from '../../lib/paths.ts';
import { postgresPrograms, startPostgres } from '../../lib/servers/postgres.ts';
import { PREVIOUS_COMMIT, hasCommit } from '../../upgrade/earlier-version.ts';
import { group } from './applications/group.ts';
import { mqttSession } from './applications/mqtt-session.ts';
import { pipeline } from './applications/pipeline.ts';
import { queue } from './applications/queue.ts';
import { jobNames, recordIds } from './applications/record-ids.ts';
import { schedule } from './applications/schedule.ts';
import { sink } from './applications/sink.ts';
import { source } from './applications/source.ts';
import { stream } from './applications/stream.ts';
import { typedTopic } from './applications/typed-topic.ts';
import { failover, promotion, restore, rollingUpgrade, undo, wayBack } from './events.ts';
import { Cell, Scene } from './scene.ts';

const COLUMNS = [
  ['promotion', promotion],
  ['failover', failover],
  ['the way back', wayBack],
  ["a cluster's restore", restore],
  ['undo of a deletion', undo],
  ['rolling upgrade', rollingUpgrade],
] as const;

const [ON, STOPS, FORGETS] = ['goes on', 'stops', 'forgets'];
const ROWS = [
  ['group', group, [ON, ON, ON, ON, ON, ON]],
  ['transactional pipeline', pipeline, [ON, ON, ON, ON, ON, ON]],
  ['queue', queue, [ON, ON, ON, ON, ON, ON]],
  ['schedule', schedule, [ON, ON, ON, ON, ON, ON]],
  ['stream application', stream, [ON, ON, ON, ON, ON, ON]],
  ['PostgreSQL sink', sink, [ON, STOPS, ON, STOPS, ON, ON]],
  ['PostgreSQL source', source, [ON, STOPS, ON, STOPS, ON, ON]],
  ['MQTT session', mqttSession, [ON, ON, ON, ON, ON, ON]],
  ['typed topic', typedTopic, [ON, ON, ON, ON, ON, ON]],
  ['producer with ids', recordIds, [FORGETS, FORGETS, FORGETS, ON, ON, ON]],
  ['producer with job names', jobNames, [FORGETS, FORGETS, FORGETS, ON, ON, ON]],
] as const;

test('the manual shows these outcomes', () => {
  const page = readFileSync(join(ROOT, 'docs/operating/failover.md'), 'utf8');
  const [table] = /(^\|.*\n)+/m.exec(page.split('## What applications see')[1]);
  const cellsOf = (line) => line.split(/ *\| */).slice(1, -1);
  const [head, , ...rows] = table.replaceAll('*', '').trim().split('\n').map(cellsOf);
  expect(head.slice(1)).toEqual(COLUMNS.map(([name]) => name));
  expect(rows).toEqual(ROWS.map(([name, , outcomes]) => [name, ...outcomes]));
});

for (const [column, [title, event]] of COLUMNS.entries()) {
  const lacksRelease = event === rollingUpgrade && !hasCommit(PREVIOUS_COMMIT);
  describe.skipIf(lacksRelease || postgresPrograms() === undefined)(title, () => {
    let cells: Cell[];
    let scene: Scene;
    beforeAll(async () => {
      const postgres = await startPostgres();
      const directory = mkdtempSync(join(tmpdir(), 'relevo-survival-'));
      cells = ROWS.map(([, create]) => new Cell(create({ postgres, directory })));
      scene = new Scene(cells);
      scene.atEnd(() => (postgres.stop(), rmSync(directory, { recursive: true })));
      await event(scene);
    }, 400_000);
    afterAll(() => scene?.end());

    for (const [row, [name, , outcomes]] of ROWS.entries())
      test(`the ${name} ${outcomes[column]}, and its output is right`, () => {
        const { application, failure, stops } = cells[row];
        if (failure !== undefined) throw failure;
        expect(stops).toHaveLength(outcomes[column] === STOPS ? 1 : 0);
        expect(application.hasForgotten?.() ?? false).toBe(outcomes[column] === FORGETS);
      });
  });
}

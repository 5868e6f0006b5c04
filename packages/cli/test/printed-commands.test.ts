/** Where the connection goes in a command that is part of a text. */
import { expect, test } from 'vitest';
import { addConnectionFlagsInJson, addConnectionFlagsToCommands } from '#compiled/printed-commands';
import { allCommands } from './pasting.ts';

const connection = { bootstrap: 'a:1' };

test('exactly the commands that connect get the connection', async () => {
  for (const [name, { connects }] of await allCommands()) {
    const text = `see "relevo ${name}"`;
    expect(addConnectionFlagsToCommands(text, connection)).toBe(
      connects ? `see "relevo ${name} --bootstrap a:1"` : text,
    );
  }
});

// `§` marks the place of the connection.
test.each([
  'with: relevo topic create orders§',
  'empty it (relevo topic delete-records T --before latest§), or wait',
  'relevo cluster moves§, relevo cluster rebalance§',
  'no such client: relevo mqtt clients§ lists them',
  'use relevo topic alter§ T --replication-factor N or relevo cluster rebalance§',
  'run: relevo topic alter§ --config a=b -- -orders',
  'see: relevo group describe§ -- -g',
  'Compute anew: relevo streams reset§ shop. Or keep the state',
  String.raw`see: relevo group describe 'it'\''s relevo topic list'§`,
  'run "relevo mirror rejoin --bootstrap OLD_SITE"',
  "see: relevo group describe 'a --profile b'§",
  'change it with "relevo config"',
])('%s', (marked) => {
  expect(addConnectionFlagsToCommands(marked.replaceAll('§', ''), connection)).toBe(
    marked.replaceAll('§', ' --bootstrap a:1'),
  );
});

test('JSON stays valid, and a name in it stays as it is', () => {
  const json = JSON.stringify({ group: 'my relevo audit', change: 'see "relevo doctor"' });
  expect(JSON.parse(addConnectionFlagsInJson(json, { ca: 'my "ca".pem', tls: 'true' }))).toEqual({
    group: 'my relevo audit',
    change: `see "relevo doctor --tls --ca 'my "ca".pem'"`,
  });
});

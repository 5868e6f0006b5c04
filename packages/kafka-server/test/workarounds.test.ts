import { readFileSync } from 'node:fs';
import { kafkaErrorCode } from '#compiled/error-numbers';
import { KAFKA_CLIENT_WORKAROUNDS, ClientWorkarounds } from '#compiled/workarounds';
import { expect, test } from 'vitest';
import { DoorWorld } from './door-world.ts';

function counting(monotonicMs = () => 0) {
  const used: string[] = [];
  const counter = (_name, _help, { workaround }) => ({ add: () => used.push(workaround) });
  return {
    used,
    workarounds: new ClientWorkarounds({ clock: { monotonicMs }, metrics: { counter } }),
  };
}

test('a silent producer is woken only for 15 minutes after a start or a fencing', () => {
  let minutes = 0;
  const { workarounds, used } = counting(() => minutes * 60_000);
  const isWoken = (atMinute: number, version = 0, clientSoftwareName = 'any-binding') => {
    let isClosed = false;
    minutes = atMinute;
    const client = { onSilence: (_, then) => then(), close: () => (isClosed = true) };
    workarounds.identify({ clientSoftwareName, clientSoftwareVersion: '' }, { client });
    workarounds.wakeIfStalled({ client, version });
    return isClosed;
  };
  expect([isWoken(14), isWoken(14, 1), isWoken(15)]).toEqual([true, false, false]);
  workarounds.brokerFenced();
  expect(isWoken(16, 0, ''), 'aiokafka, which gives no name').toBe(false);
  expect([isWoken(29), isWoken(30)]).toEqual([true, false]);
  expect(used).toEqual(['stalled_producer', 'stalled_producer']);
});

test.each([
  ['COORDINATOR_NOT_AVAILABLE', false, 'NOT_COORDINATOR', ['offset_fetch_error']],
  ['NOT_COORDINATOR', false, 'NOT_COORDINATOR', []],
  ['COORDINATOR_NOT_AVAILABLE', true, 'COORDINATOR_LOAD_IN_PROGRESS', []],
  ['NOT_COORDINATOR', true, 'COORDINATOR_LOAD_IN_PROGRESS', []],
  ['INVALID_GROUP_ID', true, 'INVALID_GROUP_ID', []],
] as const)('OffsetFetch: %s (librdkafka: %s) is sent as %s', (code, isLibrdkafka, sent, uses) => {
  const { workarounds, used } = counting();
  const call = { client: { isLibrdkafka } };
  expect(workarounds.offsetFetchError(kafkaErrorCode(code), call)).toBe(kafkaErrorCode(sent));
  expect(used).toEqual(uses);
});

test.each([
  ['librdkafka', 1200, 1, 1],
  ['librdkafka', 400, 1, 0],
  ['librdkafka', 2, 600, 0],
  ['apache-kafka-java', 1200, 1, 0],
])('%s sends %i ListOffsets at once, %i times: %i pauses', (software, atOnce, times, pauses) =>
  DoorWorld.run(async (door) => {
    const client = await door.connect();
    client.send(client.apiVersions(software));
    let sent = 1;
    for (const round of ['at first', 'after a rest']) {
      await door.world.sleep(6_000);
      let silentTenths = 0;
      for (let time = 0; time < times; time++) {
        client.send(Buffer.concat(Array.from({ length: atOnce }, () => client.listOffsets())));
        sent += atOnce;
        while (client.responses.length < sent && silentTenths < 50) {
          const before = client.responses.length;
          await door.world.sleep(100);
          if (client.responses.length === before) silentTenths++;
        }
      }
      expect(Math.round(silentTenths / 5), round).toBe(pauses);
    }
    expect(client.correlationIds).toEqual(Array.from({ length: sent }, (_, at) => at + 1));
  }),
);

test('the manual lists each workaround with its clients and its upstream issue', () => {
  const page = readFileSync(
    new URL('../../../docs/reference/kafka-differences.md', import.meta.url),
    'utf8',
  );
  const table = page.slice(page.indexOf('## Workarounds'), page.indexOf('## APIs'));
  const rows = [...table.matchAll(/^\| `(\w+)` +\| (.*?) +\|.*/gm)].map(([row, name, clients]) => {
    const upstream = /github\.com\/(.*)\)/.exec(row)?.[1].replace('/issues/', '#');
    return [name, { clients, upstream }];
  });
  expect(Object.fromEntries(rows)).toEqual(KAFKA_CLIENT_WORKAROUNDS);
});

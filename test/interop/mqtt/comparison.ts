import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { firstSeed } from '../../lib/history-seeds.ts';
import { MOSQUITTO, startMosquitto } from '../../lib/servers/mosquitto.ts';
import { DIFFERENCES } from './differences.ts';
import { play } from './play.ts';
import { scriptOf } from './script.ts';

/** `seeds`: FIRST-LAST. The variable MQTT_SEEDS replaces it. */
export function compareWithMosquitto(ports: () => number[], seeds: string): void {
  const [first, last = first] = (process.env['MQTT_SEEDS'] ?? seeds).split('-').map(Number);
  if (!(first <= last)) throw new Error('MQTT_SEEDS must be a number, or a range such as 1-100');

  describe.skipIf('missing' in MOSQUITTO)('beside Mosquitto', () => {
    let mosquitto: Awaited<ReturnType<typeof startMosquitto>>;
    beforeAll(async () => {
      const limits = ['max_inflight_messages 1000', 'max_queued_messages 0'];
      mosquitto = await startMosquitto('allow_duplicate_messages true', ...limits);
    });
    afterAll(() => mosquitto?.destroy());

    const shift = process.env['MQTT_SEEDS'] === undefined ? firstSeed() - 1 : 0;
    const all = Array.from({ length: last - first + 1 }, (_, at) => shift + first + at);
    test.each(all)('the script of seed %i delivers the same', async (seed) => {
      const [script, name] = [scriptOf(seed), `seed${seed}`];
      const expected = await play(script, { name, ports: mosquitto.ports, mergesCopies: true });
      const seen = await play(script, { name, ports: ports(), expected });
      const steps = script.slice(0, seen.length).map((step) => JSON.stringify(step));
      expect(seen, steps.join('\n')).toEqual(expected.slice(0, seen.length));
      expect(seen.flat().filter((line) => line.startsWith('Error'))).toEqual([]);
    });

    test.each(Object.entries(DIFFERENCES))('they differ: %s', async (name, difference) => {
      const theirs = await play(difference.script, { name, ports: mosquitto.ports });
      expect(theirs.at(-1)).toEqual(difference.mosquitto);
      const expected = theirs.with(-1, difference.relevo);
      expect(await play(difference.script, { name, ports: ports(), expected })).toEqual(expected);
    });
  });
}

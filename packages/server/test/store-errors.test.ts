import { Fetches } from '#compiled/services/core/fetches';
import { CLUSTER } from '@relevo/server/services/core/caller';
import { expect, test } from 'vitest';
import { staged } from '../../simulation/test/archive-stage.ts';

test('a client without back-off does not spin while the store is down', () =>
  staged({}, async (stage) => {
    await stage.create('old');
    await stage.write('old', 0, 5);
    await stage.untilRemote('old');
    stage.store.outage();
    const partitions = [{ ...stage.led('old').at, offset: 0, leaderEpoch: -1, maxBytes: 0 }];
    const request = { partitions, maxWaitMs: 30_000, minBytes: 1, maxBytes: 0 };
    const broker = { ...(await stage.world.boot('door')), ...stage.cluster.parts(0) };
    const fetches = new Fetches({ ...broker, topics: { refusal: () => undefined } });
    const outcomes: object[] = [];
    const fetch = () =>
      fetches.fetch(CLUSTER, request, ([{ outcome }]) => {
        if (outcomes.push(outcome) < 20) fetch();
      });
    fetch();
    await stage.world.sleep(2000);
    expect(outcomes.length).toBeLessThan(10);
    expect(outcomes).toContainEqual(expect.objectContaining({ code: 'STORAGE_ERROR' }));
  }));

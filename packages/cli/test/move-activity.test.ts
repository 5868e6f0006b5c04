/** What `cluster status` and `doctor` say when a question about moves fails. */
import { RpcError } from '@relevo/base/ports';
import { diagnoseReplicaMoves } from '#compiled/doctor/check-moves';
import { moveActivityLines, fetchMoveActivity } from '#compiled/moves/activity';
import { RelevoError } from '@relevo/client';
import { listMovesResponse } from '@relevo/rpc/gen/client/moves';
import { expect, test } from 'vitest';
import { factsOf } from './cluster-facts.ts';

const idle = () => Promise.resolve(listMovesResponse({ balancerMode: 'suggest' }));

test.each([
  ['list', new RelevoError('TIMED_OUT', 'too late'), ['the moves are not known: too late']],
  ['plan', new RpcError('PERMISSION_DENIED', 'no'), ["the balancer's suggestion is not known: no"]],
])('%s fails with %s', async (call, error, lines) => {
  const fail = () => Promise.reject(error);
  const activity = await fetchMoveActivity({ list: call === 'list' ? fail : idle, plan: fail });
  expect(moveActivityLines(activity)).toEqual(lines);
  expect(diagnoseReplicaMoves(factsOf({ given: { activity } }))).toMatchObject(
    lines.map((found) => ({ status: 'warn', found })),
  );
});

import { expect, test } from 'vitest';
import {
  topicStateVerdict,
  isFrozenTopicError,
  topicStateError,
} from '#compiled/topics/topic-state';
import { Cluster } from './cluster.ts';

const [[, ...ACTIONS], ...ROWS] = `
  states             write      append     publish   alter     progress   retain
  live               -          -          -         -         -          -
  promoted           -          -          -         -         -          -
  frozen             -          frozen     frozen    -         frozen     -
  mirroring          readOnly   readOnly   readOnly  readOnly  -          -
  promoting          readOnly   readOnly   readOnly  readOnly  -          promoting
  rejoining          readOnly   readOnly   readOnly  readOnly  rewinding  rewinding
  rewinding          promoting  promoting  readOnly  readOnly  rewinding  rewinding
  sealing            promoting  promoting  readOnly  readOnly  -          -
  sealing+detached   promoting  promoting  -         -         -          -
  mirroring+frozen   readOnly   frozen     frozen    readOnly  frozen     -
  rewinding+frozen   promoting  frozen     frozen    readOnly  rewinding  rewinding
  mirroring+deleted  readOnly   readOnly   readOnly  readOnly  -          -
  frozen+deleted     -          -          -         -         -          -`
  .trim()
  .split('\n')
  .map((line) => line.trim().split(/ +/));

function topicIn(states: string) {
  const cluster = new Cluster().start(1, 2, 3);
  const topicId = cluster.create('t').id;
  const entry = { kind: 'mirroredTopic', topicId, name: 't', mirror: 'm' };
  const records = {
    live: [],
    frozen: [{ kind: 'topicSetting', topicId, name: 'topic.frozen', value: 'true' }],
    deleted: [{ kind: 'topicHiding', topicId, deletedMs: 1 }],
    detached: [{ ...entry, phase: 'sealing', mirror: '' }],
  };
  for (const state of states.split('+'))
    cluster.apply(records[state] ?? [{ ...entry, phase: state }]);
  return [cluster.image, topicId] as const;
}

test.each(ROWS)('what a topic allows that is %s', (states, ...cells) => {
  const topic = topicIn(states);
  const decisions = ACTIONS.map((action) => topicStateVerdict(...topic, action));
  expect(decisions).toEqual(cells.map((cell) => (cell === '-' ? 'allowed' : cell)));
});

test.each([
  ['mirroring', 'alter', 'POLICY_VIOLATION', '"t" is read-only while mirror "m" copies it'],
  ['sealing', 'write', 'LEADER_NOT_AVAILABLE', '"t" is being promoted'],
  ['rewinding', 'progress', 'COORDINATOR_LOAD_IN_PROGRESS', '"m" is rewinding topic "t"'],
  ['frozen', 'append', 'POLICY_VIOLATION', '"t" has topic.frozen=true'],
] as const)('a topic that is %s refuses to %s with %s', (state, action, code, text) => {
  const refusal = topicStateError(...topicIn(state), action, 'do that');
  expect(refusal).toEqual({ code, message: expect.stringContaining(text) });
  expect(isFrozenTopicError(refusal)).toBe(state === 'frozen');
});

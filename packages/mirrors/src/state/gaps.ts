/** Tells the operator what of the source's queues and sessions does not carry over. */
import { KEYS_TOPIC } from '@relevo/coordination/carried/entries';
import { finding } from '../copy-support.ts';

/** The source stores only a hash of each key and its topic's id, which the copy does not have. */
export const KEYS_STAY =
  'HTTP idempotency keys do not carry over: a request that the source has accepted is written again if it is repeated here';

export const deniedState = (topics: readonly string[]): string[] =>
  finding(
    "queues keep only their start offsets, and MQTT sessions and retained messages do not carry over, unless the mirror's user may read these topics of the source",
    topics.filter((name) => name !== KEYS_TOPIC),
  );

export const inexactQueues = (groups: readonly string[]): string[] =>
  finding(
    'these share groups (queues) keep only their start offsets, so later jobs run again, and their settings are not copied',
    groups,
  );

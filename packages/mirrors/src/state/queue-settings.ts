/**
 * Carries over the settings of queues. A queue gets the source's with the first of its topics that
 * is promoted. One that has read none gets them with the mirror's first part, unless it has some here.
 */
import { ApiError } from '@relevo/base/errors';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import { MOVED_QUEUES, ofType } from '@relevo/coordination/carried/entries';
import type { Entry } from '@relevo/coordination/carried/entries';
import type { StateFinding, StateScope } from '@relevo/rpc/gen/cluster/mirror-state';
import { checkScope } from './adoptions.ts';
import type { AdoptionsDeps } from './adoptions.ts';

const KEPT = "these queues keep their settings here, which differ from the source's";

/** `queues` are those of the scope. Takes the coordinators' findings, and returns those for the operator. */
export async function carrySettings(
  { image, localState }: AdoptionsDeps,
  scope: StateScope,
  all: readonly Entry[],
  queues: readonly Entry<'queue'>[],
  found: readonly StateFinding[],
): Promise<StateFinding[]> {
  const findings = found.filter(({ text }) => text !== MOVED_QUEUES);
  const moved = new Set(
    found.flatMap(({ text, subject }) => (text === MOVED_QUEUES ? subject : [])),
  );
  const [moving, reading] = [groupsOf(queues), groupsOf(ofType(all, 'queue'))];
  const isFirstPart = topicsOfMirror(image(), scope.mirror).every(
    (one) => one.phase !== 'promoted',
  );
  const entries = new Map(ofType(all, 'settings').map((one) => [one.group, one]));
  // Only exact state, which has stores, tells that a queue has no settings at the source.
  for (const group of groupsOf(queues.filter(({ store }) => store !== undefined)))
    if (!entries.has(group) && image().groupSettings.has(group))
      findings.push({ text: KEPT, subject: group });
  const carry = async (entry: Entry<'settings'>): Promise<void> => {
    const { group, settings } = entry;
    const here = image().groupSettings.get(group);
    if (moving.has(group) ? !moved.has(group) : isFirstPart && here === undefined)
      await localState.configure(entry, () => checkScope(image(), scope));
    else if (
      here?.size !== settings.length ||
      settings.some(([name, value]) => here.get(name) !== value)
    )
      findings.push({ text: KEPT, subject: group });
  };
  const due = [...entries.values()].filter(({ group }) => moving.has(group) || !reading.has(group));
  await Promise.all(
    due.map((entry) =>
      carry(entry).catch((error: unknown) => {
        if (!(error instanceof ApiError && error.code === 'INVALID_CONFIG')) throw error;
        const text = `the settings of queue "${entry.group}" do not carry over`;
        findings.push({ text, subject: error.message });
      }),
    ),
  );
  return findings;
}

const groupsOf = (queues: readonly Entry<'queue'>[]): Set<string> =>
  new Set(queues.map(({ group }) => group));

/**
 * Copies the settings of queues (share groups) from the source cluster, when the first of a queue's
 * mirrored topics becomes writable here. If a queue has no topics and no settings here, they are
 * copied when any topic first does. A queue that is in use in this cluster keeps its settings.
 */
import { ApiError } from '@relevo/base/errors';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import {
  ALREADY_FAILED_OVER_QUEUES_LABEL,
  mirroredEntriesOfType,
} from '@relevo/coordination/carried/entries';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import type { StateFinding, StateScope } from '@relevo/rpc/gen/cluster/mirror-state';
import type { MirrorLink } from '../mirror-link.ts';
import { shareGroupKeepsLocalSettings } from '../local-resources.ts';
import { sendRelevoRequestToMirrorSource } from '../moments/ask-source.ts';
import { checkStateImportIsCurrent } from './adoptions.ts';
import type { MirroredStateDistributionDeps } from './adoptions.ts';
import { shareGroupSettingsEntries } from './inexact-state.ts';

const WAITING =
  'these queues keep their failed jobs unfinished, until a user who may configure them and write to their dead-letter topic sets errors.deadletterqueue.topic.name here';
const KEPT = "these queues keep their settings here, which differ from the source's";

/** Copies share group settings when mirrored topics become writable. Returns messages for the operator. */
export async function copyShareGroupSettingsOnPromotion(
  deps: MirroredStateDistributionDeps,
  scope: StateScope,
  all: readonly MirroredStateEntry[],
  queues: readonly MirroredStateEntry<'queue'>[],
  found: readonly StateFinding[],
): Promise<StateFinding[]> {
  const { image, localState } = deps;
  const findings = found.filter(({ text }) => text !== ALREADY_FAILED_OVER_QUEUES_LABEL);
  const moved = new Set(
    found.flatMap(({ text, subject }) =>
      text === ALREADY_FAILED_OVER_QUEUES_LABEL ? subject : [],
    ),
  );
  const [moving, reading] = [groupsOf(queues), groupsOf(mirroredEntriesOfType(all, 'queue'))];
  const isFirstPart = topicsOfMirror(image(), scope.mirror).every(
    (one) => one.phase !== 'promoted',
  );
  const entries = new Map(mirroredEntriesOfType(all, 'settings').map((one) => [one.group, one]));
  // Warn of share groups that have settings here but none at the source. Skip entries without a
  // `store` field: they come from standard Kafka requests, so their settings are unknown.
  for (const group of groupsOf(queues.filter(({ store }) => store !== undefined)))
    if (!entries.has(group) && image().groupSettings.has(group))
      findings.push({ text: KEPT, subject: group });
  const carry = async (entry: MirroredStateEntry<'settings'>): Promise<void> => {
    const { group } = entry;
    const isDue = moving.has(group)
      ? !moved.has(group)
      : isFirstPart && !image().groupSettings.has(group);
    const isKept = !isDue || (await shareGroupKeepsLocalSettings(deps, scope.mirror, entry));
    findings.push(...findingsOn(deps, entry, isKept));
    if (!isKept) await localState.configure(entry, () => checkStateImportIsCurrent(image(), scope));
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

/** Dry run: reports the share groups whose settings at the source would not take effect in this cluster. */
export async function previewShareGroupSettingsCopy(
  deps: MirroredStateDistributionDeps,
  link: MirrorLink,
  topics: ReadonlySet<string>,
): Promise<StateFinding[]> {
  const answer = await sendRelevoRequestToMirrorSource(link.source, {
    topics: [...topics],
    wantsMoment: true,
  });
  const entries = answer
    ? mirroredEntriesOfType([...shareGroupSettingsEntries(link, answer).values()], 'settings')
    : [];
  const findings = entries.map(async (entry) =>
    findingsOn(deps, entry, await shareGroupKeepsLocalSettings(deps, link.name, entry)),
  );
  return (await Promise.all(findings)).flat();
}

function findingsOn(
  { image, localState }: MirroredStateDistributionDeps,
  entry: MirroredStateEntry<'settings'>,
  isKept: boolean,
): StateFinding[] {
  const { group: subject, settings } = entry;
  const here = image().groupSettings.get(subject);
  const differs =
    here?.size !== settings.length || settings.some(([name, value]) => here.get(name) !== value);
  if (isKept && differs) return [{ text: KEPT, subject }];
  return localState.wouldWait(entry) ? [{ text: WAITING, subject }] : [];
}

const groupsOf = (queues: readonly MirroredStateEntry<'queue'>[]): Set<string> =>
  new Set(queues.map(({ group }) => group));

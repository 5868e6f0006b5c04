/**
 * A switch freezes the source's topics, and then begins to promote the copies. If its caller is
 * gone in between, it stops there, and neither site takes writes. Nothing is stored about that: a
 * switch is unfinished while a topic is frozen at the source and still mirroring here.
 */
import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type { MirrorEntry, MirroredTopic } from '@relevo/controller/parts/mirrors';
import { isTopicFrozen } from '@relevo/controller/topics/topic-state';
import {
  UNFINISHED_SWITCH,
  isUnfinishedSwitch,
  shortMirrorArguments,
  unfinishedSwitchAdvice,
} from '@relevo/domain/mirror-hints';
import type { MirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import type { DescribedTopic } from '@relevo/rpc/gen/cluster/mirror-source';
import type { Caller } from '../broker-services.ts';
import { formatMessageWithNames } from '../copy-support.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { describeMirrorSourceTopics } from '../moments/ask-source.ts';
import { undefinedOnApiError } from '../source/source.ts';

/** How long a status waits for the source. After that, it shows what the mirror's coordinator has last seen. */
const ASK_MS = 1_500;

/** Throws if a switch was given up or overtaken while it checked the copy, so that it freezes nothing. */
export function checkSwitchIsWanted(
  { mirrors }: ClusterImage,
  { name, changeId }: MirrorEntry,
  caller: Caller,
): void {
  if (caller.arrival?.().isAbandoned !== true && mirrors.get(name)?.changeId === changeId) return;
  const message = `nothing was changed: the switch was stopped, or mirror "${name}" was changed meanwhile`;
  throw new ApiError('POLICY_VIOLATION', message);
}

/** Throws if these topics of a switch are all past the point at which it can be cancelled. */
export function checkSwitchIsUndoable(entries: readonly MirroredTopic[]): void {
  const isTakenOver = ({ phase }: MirroredTopic): boolean =>
    phase === 'rewinding' || phase === 'sealing' || phase === 'promoted';
  if (entries.length === 0 || !entries.every(isTakenOver)) return;
  throw new ApiError(
    'POLICY_VIOLATION',
    'nothing was changed: this site has taken the topics over, so the source must not take writes again. ' +
      'Start the clients here. To move back, let the old site rejoin, and then switch there',
  );
}

/** Returns the problem of an unfinished switch, if there is one. `described` has the source's topics. */
export function unfinishedSwitchProblems(
  image: ClusterImage,
  mirror: string,
  described: ReadonlyMap<string, DescribedTopic> | undefined,
): string[] {
  const all = mirroringTopicsOf(image, mirror);
  const frozen = all.map(({ name }) => name).filter((name) => described?.get(name)?.isFrozen);
  const advice = unfinishedSwitchAdvice(shortMirrorArguments(mirror, frozen, all));
  return formatMessageWithNames(UNFINISHED_SWITCH, frozen).map((found) => `${found}; ${advice}`);
}

/**
 * Asks the source whether a switch is unfinished now, because the mirror's coordinator looks only
 * every few seconds. Returns a function that puts the answer into a status.
 */
export async function askForUnfinishedSwitch(
  { image, timers }: Pick<InjectableIoPorts, 'timers'> & { readonly image: () => ClusterImage },
  { name, source }: MirrorLink,
): Promise<((status: MirrorStatus) => MirrorStatus) | undefined> {
  const entries = mirroringTopicsOf(image(), name);
  const described =
    entries.length === 0
      ? new Map<string, DescribedTopic>()
      : await Promise.race([
          undefinedOnApiError(describeMirrorSourceTopics(source, entries)),
          sleep(timers, ASK_MS).then(() => undefined),
        ]);
  if (described === undefined) return undefined;
  const others = (texts: readonly string[]): string[] =>
    texts.filter((text) => !isUnfinishedSwitch(text));
  return (status) => ({
    ...status,
    problems: [...unfinishedSwitchProblems(image(), name, described), ...others(status.problems)],
    warnings: others(status.warnings),
  });
}

const mirroringTopicsOf = (image: ClusterImage, mirror: string): MirroredTopic[] =>
  topicsOfMirror(image, mirror).filter(
    ({ phase, topicId }) => phase === 'mirroring' && image.topicsById.has(topicId),
  );

/** Lists the topics that are frozen in this cluster, as at the source of a switch. */
export const frozenTopicsOf = (image: ClusterImage): string[] =>
  [...image.topicsById.values()]
    .filter(({ id }) => isTopicFrozen(image, id))
    .map(({ name }) => name)
    .sort();

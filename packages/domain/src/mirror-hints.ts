/** Parts of the `relevo mirror` commands that brokers and the command line advise. */
import { shellOption } from '@relevo/base/shell-words';

/** Formats the arguments with which a command acts on these topics of a mirror. Without topics, it acts on all. */
export const mirrorArguments = (mirror: string, topics: readonly string[]): string =>
  topics.length === 0 ? mirror : `${mirror} ${shellOption('topics', topics.join())}`;

/** Like `mirrorArguments`, but leaves the topics out if they are `all` that the command could act on. */
export const shortMirrorArguments = (
  mirror: string,
  topics: readonly string[],
  all: readonly unknown[],
): string => mirrorArguments(mirror, topics.length === all.length ? [] : topics);

/** Says how to go on after a switch has stopped halfway. `selection` is from `mirrorArguments`. */
export const unfinishedSwitchAdvice = (selection: string): string =>
  `finish the switch with "relevo mirror switch ${selection} --execute", or undo it with "relevo mirror switch ${selection} --cancel"`;

/** The start of the problem that a mirror has while a switch is unfinished. Its topics and the advice follow. */
export const UNFINISHED_SWITCH = 'a switch has frozen the source, so neither site takes writes to';

export const isUnfinishedSwitch = (problem: string): boolean =>
  problem.startsWith(UNFINISHED_SWITCH);

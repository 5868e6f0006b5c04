/** A mirror as a broker uses it: its decoded definition, and the connections to its source. */
import { ApiError, messageOf } from '@relevo/base/errors';
import { TopicPatterns } from '@relevo/coordination/groups/topic-patterns';
import type { MirrorOptions, MirrorRegistry } from '@relevo/rpc/gen/client/mirrors';
import type { Source } from './source/source.ts';

export type Selection = (name: string) => boolean;

export interface Link {
  readonly name: string;
  readonly source: Source;
  readonly registry: MirrorRegistry | undefined;
  readonly options: MirrorOptions;
  readonly selectsTopic: Selection;
  readonly selectsGroup: Selection;
  readonly followsLogStart: Selection;
}

/** See `MirrorPlan`. */
export interface Findings {
  readonly warnings: readonly string[];
  readonly blockers: readonly string[];
}

/** Throws INVALID_REQUEST for an invalid pattern. */
export function selectionOf(
  included: readonly string[],
  excluded: readonly string[] = [],
): Selection {
  const [includes, excludes] = [included.map(matcherOf), excluded.map(matcherOf)];
  return (name) => includes.some((one) => one(name)) && !excludes.some((one) => one(name));
}

function matcherOf(pattern: string): Selection {
  if (pattern === '*') return () => true;
  // In a plain name, a dot is a dot.
  if (/^[\w.-]+$/.test(pattern)) return (name) => name === pattern;
  try {
    const compiled = new TopicPatterns().compile(pattern);
    return (name) => compiled.matcher(name).matches();
  } catch (error) {
    const hint = 'a pattern is a regular expression, such as "shop.*" or ".*-changelog"';
    throw new ApiError('INVALID_REQUEST', `${messageOf(error)}; ${hint}`, { cause: error });
  }
}

/** Helpers shared by the code that mirrors group offsets, schemas and ACLs. */
import { ApiError } from '@relevo/base/errors';
import { errorMessageWithRetryAdvice } from '@relevo/domain/transient-errors';
import type { Caller, MirrorPrincipalFactory } from './broker-services.ts';
import type { MirrorLink } from './mirror-link.ts';

const SHOWN_MAX = 10;

/** The audit log shows a mirror's changes under this user. */
export const mirrorAuditIdentity = (
  { name }: MirrorLink,
  callerFor: MirrorPrincipalFactory,
): Caller => callerFor({ user: `mirror:${name}`, roles: [], isAdmin: true, host: '' });

export function abridgedList(texts: readonly string[], max: number = SHOWN_MAX): string[] {
  const all = [...new Set(texts)].sort();
  return all.length > max ? [...all.slice(0, max), `and ${all.length - max} more`] : all;
}

/** Formats one message as "text: name, name, …". Returns an empty list if there are no names. */
export const formatMessageWithNames = (
  text: string,
  names: readonly string[],
  max?: number,
): string[] => (names.length === 0 ? [] : [`${text}: ${abridgedList(names, max).join(', ')}`]);

export const chunksOf = <Item>(items: readonly Item[], size: number): Item[][] =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, at) =>
    items.slice(at * size, (at + 1) * size),
  );

export function groupBy<Key, Item>(
  items: Iterable<Item>,
  keyOf: (item: Item) => Key,
): [Key, Item[]][] {
  return [...Map.groupBy(items, keyOf)];
}

/**
 * Runs `work` on all items concurrently. If it throws an ApiError for an item, the message is added
 * to `failures`, and the remaining items continue.
 */
export async function runAllCollectingApiErrors<Item>(
  items: Iterable<Item>,
  failures: string[],
  work: (item: Item) => Promise<unknown>,
  prefixOf: (item: Item) => string = () => '',
): Promise<void> {
  const attempts = [...items].map((item) =>
    work(item).catch((error: unknown) => {
      if (!(error instanceof ApiError)) throw error;
      failures.push(prefixOf(item) + errorMessageWithRetryAdvice(error));
    }),
  );
  await Promise.all(attempts);
}

/** Whether a new topology can continue with the state and the offsets of the stored one. */
import type { StoredStateStoreInfo, StoredTopology } from '@relevo/domain/stream-topology';

/** Returns a message for each incompatible change, which says what has changed and what to do. */
export function topologyConflicts(
  stored: StoredTopology,
  next: StoredTopology,
  retired: readonly string[],
): string[] {
  const gone = stored.stores
    .filter(
      ({ name }) => !retired.includes(name) && !next.stores.some((store) => store.name === name),
    )
    .map(
      ({ name }) =>
        `the store "${name}" is gone: give the step its old name, or add retired: ['${name}'] to give up its state`,
    );
  const changed = next.stores.flatMap((store) => {
    const old = stored.stores.find(({ name }) => name === store.name);
    return (old === undefined ? newStoreConflict(stored, store) : changeConflict(old, store)) ?? [];
  });
  return [...gone, ...changed];
}

/**
 * Returns a message if `next` has other inputs or outputs in place of the stored ones. It may then
 * be a copy of the application, which would take its partitions and its offsets.
 */
export function topologyEndpointsConflict(
  stored: StoredTopology,
  next: StoredTopology,
  retiredTopics: readonly string[],
): string | undefined {
  const replaced = (['reads', 'writes'] as const).flatMap((use) => {
    const [old, now] = [externalTopics(stored, use), externalTopics(next, use)];
    const isPartOfOld = now.length > 0 && now.every((topic) => old.includes(topic));
    return isPartOfOld
      ? []
      : old.filter((topic) => !now.includes(topic) && !retiredTopics.includes(topic));
  });
  if (replaced.length === 0) return undefined;
  const names = [...new Set(replaced)].map((topic) => `'${topic}'`).join(', ');
  return `the application with this id uses ${names}, and this one does not: if it is another service, give it its own id. If it replaces that application, add retiredTopics: [${names}]`;
}

/** The input or output topics, without internal topics and those for late records. */
const externalTopics = (
  { steps, internalTopics }: StoredTopology,
  use: 'reads' | 'writes',
): string[] =>
  steps
    .flatMap((step) => (step.store === undefined && step[use]) || [])
    .filter((topic) => !internalTopics.includes(topic));

function changeConflict(
  old: StoredStateStoreInfo,
  { name, kind, partitions, origin }: StoredStateStoreInfo,
): string | undefined {
  const anew = `undo that, or start it empty under a new name, with retired: ['${name}']`;
  if (old.kind !== kind)
    return `the store "${name}" was "${old.kind}", and is now "${kind}": ${anew}`;
  if (old.origin !== origin)
    return `the store "${name}" was computed from ${old.origin}, and now from ${origin}: ${anew}`;
  if (old.partitions === partitions) return undefined;
  return `the store "${name}" has ${old.partitions} partitions, and its input now has ${partitions}: read the input with { repartition: true }`;
}

function newStoreConflict(
  stored: StoredTopology,
  { name, kind, changelog, sources }: StoredStateStoreInfo,
): string | undefined {
  if (stored.internalTopics.includes(changelog))
    return `the store "${name}" was retired or rolled back, so its state is out of date: use another name`;
  const read = sources.find((topic) => stored.steps.some(({ reads }) => reads === topic));
  if (kind !== 'table' || read === undefined) return undefined;
  return `the table "${name}" is new, and would lack the records of "${read}" that were read already: use another id`;
}

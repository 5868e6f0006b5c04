/** Joins items for a sentence: `1`, `1 or 2`, `1, 2 or 3`. */
export function joinAsProseList(items: readonly (string | number)[], word: 'and' | 'or'): string {
  const last = items.at(-1) ?? '';
  return items.length < 2 ? String(last) : `${items.slice(0, -1).join(', ')} ${word} ${last}`;
}

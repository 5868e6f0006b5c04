/** Checks that an output has each input record exactly once, in order per key. Input values are unique. */

interface Keyed {
  readonly key: string | null;
  readonly value: string | null;
}

/** Values of the records that are wrong. `foreign` ones are not in the input. */
export type CopyAnomalies = Record<'lost' | 'duplicated' | 'reordered' | 'foreign', string[]>;

export function checkCopy(input: readonly Keyed[], output: readonly Keyed[]): CopyAnomalies {
  const anomalies: CopyAnomalies = { lost: [], duplicated: [], reordered: [], foreign: [] };
  const positions = new Map(input.map(({ value }, position) => [value, position]));
  const missing = new Set(positions.keys());
  const lastOfKey = new Map<string | null, number>();
  for (const { key, value } of output) {
    const position = positions.get(value) ?? -1;
    if (input[position]?.key !== key) anomalies.foreign.push(String(value));
    else if (!missing.delete(value)) anomalies.duplicated.push(String(value));
    else if (position < (lastOfKey.get(key) ?? -1)) anomalies.reordered.push(String(value));
    else lastOfKey.set(key, position);
  }
  return { ...anomalies, lost: [...missing].map(String) };
}

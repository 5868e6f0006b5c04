/** Upserts and deletions. A key gets five of them, 200 records apart, so a lost or late one shows in the final state. */
import type { Setting } from './subject.ts';

/** `amount`: above 2^53, and smaller for later records. `null`: a deletion. */
export const changesOf = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, at) => {
    const n = from + at;
    return {
      key: `$${Math.floor(n / 1000)}.${n % 200}`,
      amount: n % 7 === 3 ? null : 2n ** 62n - BigInt(n),
    };
  });

export function topicFeeder({ relevo, topic }: Setting) {
  const producer = relevo.producer();
  return {
    async feed(from: number, to: number) {
      await producer.send(
        changesOf(from, to).map(({ key, amount }) => ({
          topic,
          key,
          value: amount === null ? null : `{"amount":${amount}}`,
        })),
      );
    },
    close: () => producer.close(),
  };
}

/** How the amounts by key differ from the final state. */
export function differences(records: number, found: ReadonlyMap<string, bigint | null>): string[] {
  const wanted = new Map(changesOf(0, records).map(({ key, amount }) => [key, amount]));
  return [...new Set([...wanted.keys(), ...found.keys()])]
    .filter((key) => (found.get(key) ?? null) !== wanted.get(key))
    .map((key) => `${key} has ${found.get(key)}, not ${wanted.get(key)}`);
}

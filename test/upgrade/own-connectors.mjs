// Connectors that run on each release, and need no other system.
import { appendFile } from 'node:fs/promises';

export const numbers = ({ last }) => ({
  async *read(positions) {
    for (let next = positions.get('next') ?? 1; next <= last; next++)
      yield { records: [{ value: `${next}` }], positions: { next: next + 1 } };
  },
});

export const lines = ({ path }) => ({
  convert: ({ value }) => `${Buffer.from(value).toString()}\n`,
  open: () => ({ write: (rows) => appendFile(path, rows.join('')) }),
});

import { expect, test } from 'vitest';
import { parseDeadLetterHeaders } from '../src/work/dead-letter.ts';

test.each([
  ['relevo-dead-letter-', ['trace']],
  ['dead-letter.', ['trace', '__dlq.errors.topic']],
])('a dead letter with %s gives back only the headers of its record', (prefix, expected) => {
  const headers = ['trace', '__dlq.errors.topic', `${prefix}topic`, `${prefix}partition`].map(
    (key) => ({ key, value: Buffer.from('1') }),
  );
  expect(parseDeadLetterHeaders({ headers })?.headers.map(({ key }) => key)).toEqual(expected);
});

/** The compiler ties the types of the calls between brokers to their schemas. `surface.test.ts` ties the schemas to the releases. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { inProject } from './compiler.ts';
import { CALLS } from './surface/calls.ts';

const DECLARATIONS = join(ROOT, 'packages/node/src/peers/calls/records.ts');
const TYPES = join(ROOT, 'packages/node/src/peers/leaders.ts');

function errorsAfter(from: string, to: string): number {
  const config = join(ROOT, 'tsconfig.calls.json');
  const compilerOptions = { types: ['node'], composite: false, noEmit: true };
  const files = new Map([
    [
      config,
      JSON.stringify({ extends: './tsconfig.base.json', compilerOptions, files: [DECLARATIONS] }),
    ],
    [TYPES, readFileSync(TYPES, 'utf8').replace(from, to)],
  ]);
  return inProject(
    config,
    files,
    ({ program }) => program.getSemanticDiagnostics(DECLARATIONS).length,
  );
}

test.each([
  ['no change', '', '', 0],
  ['a renamed field', 'readonly acks:', 'readonly acknowledgements:', 1],
  ['a renamed optional field', 'readonly transactionalId?', 'readonly transaction?', 1],
  ['a new optional field', 'readonly acks:', 'readonly rack?: string; readonly acks:', 1],
  ['a renamed value', "kind: 'diverging'", "kind: 'diverged'", 1],
])('errors in the declarations after %s', (_, from, to, count) => {
  expect(errorsAfter(from, to)).toBe(count);
});

test('new calls are protobuf', () => {
  expect(CALLS.length, 'add a method to proto/relevo/cluster instead').toBe(43);
});

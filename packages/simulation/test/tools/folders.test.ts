import { readFileSync, readdirSync } from 'node:fs';
import { join, normalize, dirname } from 'node:path';
import { expect, test } from 'vitest';

const SOURCES = join(import.meta.dirname, '..', '..', 'src');
const ORDER =
  'world checkers cluster faults workloads swarm drills scenarios scenarios.ts tools'.split(' ');
const rankOf = (path: string): number => ORDER.indexOf(path.split(/[/\\]/)[0] ?? '');

test('each folder imports only those before it', () => {
  const files = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' }).filter((path) =>
    path.endsWith('.ts'),
  );
  const upwards = files.flatMap((path) =>
    [...readFileSync(join(SOURCES, path), 'utf8').matchAll(/from '(\.[^']+)'/g)]
      .map(([, specifier = '']) => normalize(join(dirname(path), specifier)))
      .filter((target) => rankOf(target) > rankOf(path))
      .map((target) => `${path} imports ${target}`),
  );
  expect([...files.filter((path) => rankOf(path) < 0), ...upwards]).toEqual([]);
});

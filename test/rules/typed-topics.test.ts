import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { inUsersProject } from './compiler.ts';
import { lineAt } from './pages.ts';

test('programs with defined topics compile, and their mistakes do not', () => {
  const file = join(ROOT, 'test/cluster/install/typed.mts');
  const code = readFileSync(file, 'utf8');
  const errors = inUsersProject(new Map([[file, code]]), ({ program }) =>
    program.getSemanticDiagnostics(file).map(({ pos, text }) => `${lineAt(code, pos)}: ${text}`),
  );
  expect(errors).toEqual([]);
});

test('the compiler points at the wrong field of a record', () => {
  const file = join(ROOT, 'mistake.mts');
  const code = `
    import { defineTopic, serializers, type Producer } from 'relevo/client';
    declare const producer: Producer;
    const topic = defineTopic('orders', { value: serializers.json<{ cents: number }>() });
    producer.send({ topic, value: { cents: '5' } });`;
  const marked = inUsersProject(new Map([[file, code]]), ({ program }) =>
    program.getSemanticDiagnostics(file).map(({ pos, end }) => code.slice(pos, end)),
  );
  expect(marked).toEqual(['cents']);
});

test.each([
  ['@relevo/streams', []],
  ['@relevo/client/avro', ['avro']],
  ['@relevo/client/protobuf', ['protobuf']],
])('%s, with all that it imports, has the code of %j', async (entry, expected) => {
  const { metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints: [entry],
    bundle: true,
    write: false,
    metafile: true,
    platform: 'node',
    format: 'esm',
    plugins: [
      {
        name: 'libraries',
        setup: (each) =>
          each.onResolve({ filter: /^[^.]/ }, ({ path }) =>
            path.startsWith('@relevo/') ? undefined : { external: true },
          ),
      },
    ],
  });
  const imported = Object.values(metafile.inputs).flatMap(({ imports }) =>
    imports.map(({ path }) => path),
  );
  const formats = {
    avro: /schema\/dist\/avro/,
    protobuf: /^@bufbuild|^protobufjs|schema\/dist\/protobuf/,
    patterns: /^re2js/,
  };
  const found = Object.entries(formats).filter(([, code]) =>
    imported.some((path) => code.test(path)),
  );
  expect(found.map(([name]) => name)).toEqual(expected);
});

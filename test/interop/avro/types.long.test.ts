import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { avro } from '@relevo/schema/avro/typed';
import { generateAvroTypeScript } from '@relevo/schema/avro/typescript';
import { ROOT } from '../../lib/paths.ts';
import { pairOf } from './pairs.ts';

test('generated types equal the inferred ones, and generated code gives the definition back', () => {
  const lines = [
    "import { avro } from '@relevo/schema/avro/typed';",
    'type Same<A, B> = 0 extends 1 & A ? false : [A, B] extends [B, A] ? true : false;',
  ];
  for (let seed = 0; seed < 200; seed++) {
    const text = pairOf(seed).writer;
    lines.push(
      generateAvroTypeScript(`T${seed}`, { text, references: [] }).code,
      `const literal${seed} = avro(${text});`,
      `true satisfies Same<Parameters<typeof literal${seed}.encode>[0], T${seed}_Input>;`,
      `true satisfies Same<ReturnType<ReturnType<typeof literal${seed}.reader>>, T${seed}>;`,
    );
  }
  const odd = '*/ throw 1; /* "\'`${x}`\\\n\u2028 @ts-expect-error';
  const symbols = avro(JSON.stringify({ type: 'enum', name: odd, doc: odd, symbols: [odd] }));
  const fields = [{ name: odd, doc: odd, type: ['string', odd] }];
  const inner = avro(JSON.stringify({ type: 'record', name: 'Input', fields }), {
    references: [symbols],
  });
  const { definition } = avro(['Input', odd], {
    references: [{ subject: odd, schema: inner }, symbols],
  });
  lines.push(
    generateAvroTypeScript('Odd', definition).code,
    'console.log(JSON.stringify(OddSchema.definition));',
  );

  const cwd = mkdtempSync(join(ROOT, 'node_modules/.cache/avro-types-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, 'types.mts'), lines.join('\n'));
  const options = { cwd, encoding: 'utf8', timeout: 100_000 } as const;
  const flags = '--ignoreConfig --strict --skipLibCheck --module nodenext types.mts'.split(' ');
  const compiled = spawnSync(
    process.execPath,
    [join(ROOT, 'node_modules/typescript/bin/tsc'), ...flags],
    options,
  );
  expect(compiled).toMatchObject({ stdout: '', status: 0 });
  expect(JSON.parse(execFileSync(process.execPath, ['types.mjs'], options))).toEqual(definition);
});

/** Runs a few lines of a guide in this process, so that a test can supply what they leave out. */
import { runInThisContext } from 'node:vm';
import * as client from '@relevo/client';
import * as streams from '@relevo/streams';
import * as testing from '@relevo/testing';
import { transformSync } from 'esbuild';

/** `variables` are in scope, as are the exports of the libraries. Resolves to the value of the expression `result`. */
export function runExcerpt(code: string, variables: object, result: string) {
  const body = code
    .replaceAll(/^import (\{.*\}) from ('.*');/gm, 'const $1 = await load($2);')
    .replaceAll(/^export /gm, '');
  const load = (name: string) => import(name);
  const scope = { ...client, ...streams, ...testing, load, ...variables };
  const source = `({ ${Object.keys(scope).join()} }) => async () => { ${body}\nreturn ${result}; }`;
  return runInThisContext(transformSync(source, { loader: 'ts' }).code)(scope)();
}

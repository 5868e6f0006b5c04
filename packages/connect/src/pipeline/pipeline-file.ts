/** A YAML file with one pipeline in each document. */
import { readFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { errorMessageOf } from '@relevo/base/errors';
import { decodeTextFile } from '@relevo/base/text-files';
import { LineCounter, parseAllDocuments } from 'yaml';
import type { Document } from 'yaml';
import { FatalError } from '../errors.ts';
import type { Pipeline } from './pipeline.ts';

/** Calls `create` for each document. Throws a FatalError that names the line. */
export async function readPipelineFile(
  path: string,
  create: (document: unknown, directory: string) => Promise<Pipeline>,
): Promise<Pipeline[]> {
  const lineCounter = new LineCounter();
  const pipelines: Pipeline[] = [];
  let place = path;
  try {
    const text = decodeTextFile(await readFile(path)).replace(/\r\n?/g, '\n');
    const pasted = text.split('\n').findIndex((line) => /^[ -]*(\w+: *)?\u00a0/.test(line)) + 1;
    if (pasted > 0)
      throw new Error(
        `line ${pasted} has a no-break space, as text from a web page may; type a plain one`,
      );
    // Turn off `prettyErrors`, which quotes the offending line and so could reveal a password.
    for (const document of parseAllDocuments(text, {
      lineCounter,
      prettyErrors: false,
      merge: true,
    })) {
      const [error] = [...document.errors, ...document.warnings];
      const { line } = lineCounter.linePos(error?.pos[0] ?? document.contents?.range[0] ?? 0);
      place = `${path}, ${error ? '' : 'the pipeline at '}line ${line}`;
      if (error !== undefined) throw notYaml(error);
      const content = contentOf(document);
      if (content === null) continue;
      const pipeline = await create(content, dirname(resolve(path)));
      if (pipelines.some(({ id }) => id === pipeline.id))
        throw new Error(
          `an earlier pipeline is named "${pipeline.name}" too; give each its own name`,
        );
      pipelines.push(pipeline);
    }
  } catch (error) {
    throw new FatalError(`${place}: ${errorMessageOf(error)}`);
  }
  if (pipelines.length > 0) return pipelines;
  throw new FatalError(
    `${path} has no pipeline; "relevo connect init --help" says how to write one`,
  );
}

function contentOf(document: Document): unknown {
  try {
    return document.toJS();
  } catch (error) {
    throw notYaml(error);
  }
}

/** Describes a YAML error without the offending text that the parser quotes, which may be a password. */
const notYaml = (error: unknown): Error =>
  new Error(
    `${errorMessageOf(error).replace(/(?<! ): .*|\S*!.*/s, '')}. Indent with spaces, and put single quotes around values with special characters`,
  );

/**
 * Makes `messages.jsonl`: what Kafka's own classes encode the examples of each message to. Versions with the same
 * bytes are one entry. Needed only when the schema or the examples change.
 *
 *     node --import tsx --conditions=@relevo/source packages/kafka-protocol/test/java/encode.ts "$KAFKA/libs/*"
 */
/**
 * Makes `messages.jsonl`: what Kafka's own classes encode the examples of each message to. Versions with the same
 * bytes are one entry. Needed only when the schema or the examples change.
 *
 *     node --import tsx --conditions=@relevo/source packages/kafka-protocol/test/java/encode.ts "$KAFKA/libs/*"
 */
import { realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { MESSAGE_VERSIONS, SHAPES, exampleOf, isOfKafka, toJson } from '../examples.ts';
import type { Shape } from '../examples.ts';
import { runJava } from './run-java.ts';

export const ENCODED: string = join(import.meta.dirname, 'messages.jsonl');

interface Entry {
  readonly name: string;
  readonly shape: Shape;
  readonly runs: { readonly from: number; to: number; readonly bytes: string }[];
}

/** The content of `messages.jsonl`. */
export function encodedByKafka(classPath: string): string {
  const examples = SHAPES.flatMap((shape) =>
    MESSAGE_VERSIONS.filter(isOfKafka).map((each) => ({ each, shape })),
  );
  const lines = examples.map(({ each, shape }) => {
    const { schema, version } = each;
    return `{"message":"${schema.name}","version":${version},"value":${toJson(exampleOf(each, shape))}}`;
  });
  const encoded = runJava(classPath, 'EncodeMessages.java', lines);
  const entries: Entry[] = [];
  for (const [i, { each, shape }] of examples.entries()) {
    const { schema, version } = each;
    let entry = entries.at(-1);
    if (entry?.name !== schema.name || entry.shape !== shape) {
      entry = { name: schema.name, shape, runs: [] };
      entries.push(entry);
    }
    const bytes = encoded[i] ?? '';
    const last = entry.runs.at(-1);
    if (last?.bytes === bytes) last.to = version;
    else entry.runs.push({ from: version, to: version, bytes });
  }
  return entries.map(lineOf).join('');
}

function lineOf({ name, shape, runs }: Entry): string {
  const byVersions = runs.map(({ from, to, bytes }) => [
    from === to ? `${from}` : `${from}-${to}`,
    bytes,
  ]);
  return `${JSON.stringify({ name, shape, bytes: Object.fromEntries(byVersions) })}\n`;
}

const [program, classPath] = process.argv.slice(1);
if (program !== undefined && realpathSync(program) === fileURLToPath(import.meta.url)) {
  if (classPath === undefined) throw new Error('name the class path with the libraries of Kafka');
  writeFileSync(ENCODED, encodedByKafka(classPath));
}

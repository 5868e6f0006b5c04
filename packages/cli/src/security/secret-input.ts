/** Reads passwords, tokens and PEM files. No error quotes their content. */
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { errorMessageOf } from '@relevo/base/errors';
import { escapeControlCharacters } from '@relevo/base/printable';
import { decodeTextFile } from '@relevo/base/text-files';
import { usageError } from '../exit-codes.ts';
import type { Environment } from '../style.ts';

/** The part of a command's `ProcessHost` that a login needs. */
export interface Terminal {
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly stderr: Writable;
  readonly env: Environment;
}

/** Reads a one-line secret from a file. It is trimmed, as in a broker's `sasl.admin.password.file`. */
export const readSecretFile = (file: string, what: 'password' | 'token'): string =>
  oneLine(textIn(file, what, false), file, what);

export function readPemFile(file: string, label: 'CERTIFICATE' | 'PRIVATE KEY'): string {
  const what = label.toLowerCase();
  if (file.includes('-----BEGIN'))
    throw usageError(`give the path of the ${what}, not its content`);
  const text = textIn(file, what, true)
    .replaceAll(/\s*[\r\n]\s*/g, '\n')
    .trimStart();
  if (/^(-----BEGIN |Proc-Type: 4,)ENCRYPTED/m.test(text))
    throw usageError(`the key in ${file} has a password: remove it with openssl pkey -in FILE`);
  if (new RegExp(`^-----BEGIN ([A-Z ]*${label})-----$[^-]+^-----END \\1-----`, 'm').test(text))
    return text;
  throw usageError(
    `${file} is not a whole PEM file with a ${what}: convert DER, PKCS #12 and JKS files with openssl or keytool`,
  );
}

/** A password that will be stored: typed twice on a terminal, or else all of stdin. */
export async function readNewPassword(host: Terminal): Promise<string> {
  if (host.stdin.isTTY !== true)
    return oneLine(decodeTextFile(await buffer(host.stdin)), 'stdin', 'password');
  return askPassword(host, 'Password', 'Again');
}

/** Prompts for a password without echoing it. With several prompts, the user must type the same one each time. */
export async function askPassword(
  { stdin, stderr }: Terminal,
  ...questions: readonly string[]
): Promise<string> {
  const terminal = createInterface({ input: stdin, terminal: true, historySize: 0 });
  const lines = terminal[Symbol.asyncIterator]();
  let password = '';
  try {
    for (const question of questions) {
      stderr.write(`${escapeControlCharacters(question)}: `);
      const line = await lines.next();
      stderr.write('\n');
      if (line.done === true || line.value === '') throw usageError('no password was typed');
      password ||= line.value;
      if (line.value !== password) throw usageError('the passwords differ: try again');
    }
    return password;
  } finally {
    terminal.close();
  }
}

function textIn(file: string, what: string, lenient: boolean): string {
  try {
    return decodeTextFile(readFileSync(file), { lenient });
  } catch (thrown) {
    throw usageError(`cannot read the ${what} in ${file}: ${errorMessageOf(thrown)}`);
  }
}

function oneLine(text: string, source: string, what: string): string {
  if (/^\P{Cc}+$/u.test(text.trim())) return text.trim();
  throw usageError(`${source} must have one line, with the ${what}`);
}

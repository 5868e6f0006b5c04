/** Fills in `${NAME}`, `${NAME:-default}` and `${file:PATH}`, and keeps secrets out of messages. `$${` stands for `${`. */
import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { resolve } from 'node:path';
import { unescape } from 'node:querystring';
import { decodeTextFile } from '@relevo/base/text-files';
import { FatalError } from '../errors.ts';
import { isObject } from '../values.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

const REFERENCE = /\$(\$?)\{([^}]*)\}/g;
/** Matches the names of settings and variables that hold secrets. */
const SECRET_NAME = /pass|secret|token|authorization|cookie|credential|(api|access|private).?key/i;
/** Matches a URL's password as drivers read it: the login ends at the last `@` before the path or the query. */
const URL_PASSWORD = /:\/\/[^:/?#]*:([^/?#]+)@/;
/** Also matches a password with an unescaped `/`, `?` or `#`, but may take the host and the path for part of it. */
const LOOSE_URL_PASSWORD = /:\/\/[^:/]*:(.+)@/;
const URL_PARAMETER = /[?&]([^=&]+)=([^&]+)/g;

export class SecretResolver {
  readonly #environment: Environment;
  readonly #directory: string;
  readonly #passwords = new Set<string>();
  /** Texts that may hold a secret, but may also say where a connector writes. */
  readonly #suspects = new Set<string>();

  constructor(environment: Environment, directory: string) {
    this.#environment = environment;
    this.#directory = directory;
  }

  /** Substitutes `${…}` in all strings. It runs after YAML parsing, so that a value cannot inject YAML. */
  substitute(value: unknown, name = ''): unknown {
    if (Array.isArray(value)) return value.map((each) => this.substitute(each, name));
    if (isObject(value))
      return Object.fromEntries(
        Object.entries(value).map(([key, each]) => [key, this.substitute(each, `${name} ${key}`)]),
      );
    if (typeof value !== 'string') return value;
    const text = value.replace(REFERENCE, (whole, escape: string, reference: string) => {
      if (escape !== '') return whole.slice(1);
      const found = this.#lookUp(reference);
      if (reference.startsWith('file:') || SECRET_NAME.test(name + reference)) this.#add(found);
      return found;
    });
    if (SECRET_NAME.test(name)) this.#add(text);
    const parameters = [...text.matchAll(URL_PARAMETER)].filter(([, key = '']) =>
      SECRET_NAME.test(key),
    );
    for (const secret of [URL_PASSWORD.exec(text)?.[1], ...parameters.map((match) => match[2])])
      if (secret !== undefined) this.#passwords.add(secret).add(unescape(secret));
    const loose = LOOSE_URL_PASSWORD.exec(text)?.[1];
    if (loose !== undefined) this.#suspects.add(loose).add(unescape(loose));
    return /^paths?$/.test(name) ? text.replace(/^~(?=\/)/, homedir) : text;
  }

  readonly redact = (text: string): string => masked(text, [...this.#passwords, ...this.#suspects]);

  /** Leaves the rest of a URL in place, even of a secret one, so the result is only fit for a digest. */
  readonly maskPasswords = (text: string): string => masked(text, [...this.#passwords]);

  #add(secret: string): void {
    (secret.includes('://') ? this.#suspects : this.#passwords).add(secret);
  }

  #lookUp(reference: string): string {
    if (reference.startsWith('file:')) {
      const path = resolve(this.#directory, reference.slice('file:'.length));
      return decodeTextFile(readFileSync(path)).replace(/[\r\n]+$/, '');
    }
    const [name = '', fallback] = reference.split(/:-(.*)/s);
    const value = this.#environment[name] || fallback;
    if (value !== undefined) return value;
    throw new FatalError(
      `the environment variable ${name} is not set; set it, or write \${${name}:-default}`,
    );
  }
}

const masked = (text: string, secrets: readonly string[]): string =>
  secrets
    .filter((secret) => secret !== '')
    .flatMap((secret) => [secret, JSON.stringify(secret).slice(1, -1)])
    .sort((a, b) => b.length - a.length)
    .reduce((rest, secret) => rest.replaceAll(secret, '***'), text);

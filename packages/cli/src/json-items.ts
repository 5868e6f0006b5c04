/**
 * Splits JSON input that has either a record on each line, or is one array of records. It is an array if its first line
 * begins with `[`, and is no valid record by itself. An array is read whole, and checked before its first item is returned.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import { escapeControlCharacters } from '@relevo/base/printable';
import { lazyRawJsonMembers } from '@relevo/http-api/json-text';
import { CommandError } from './exit-codes.ts';
import type { InputSplitter } from './input-lines.ts';
import { LINE_BYTES_MAX } from './lines.ts';

const LF = Buffer.from('\n');

/** Throws a CommandError that begins with `line N` if the bytes are no valid record. */
type Parse = (bytes: Uint8Array, lineNumber: number) => unknown;

export class JsonItems implements InputSplitter {
  readonly #input: InputSplitter;
  readonly #parse: Parse;
  #form: 'lines' | 'array' | undefined;
  readonly #held: Uint8Array[] = [];
  #heldBytes = 0;
  #items = 0;

  constructor(input: InputSplitter, parse: Parse) {
    this.#input = input;
    this.#parse = parse;
  }

  /** Lines or items returned so far. */
  get lines(): number {
    return this.#form === 'array' ? this.#items : this.#input.lines;
  }

  *push(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    for (const line of this.#input.push(chunk)) if (!this.#holds(line)) yield line;
  }

  *end(): Generator<Uint8Array, void, undefined> {
    for (const line of this.#input.end()) if (!this.#holds(line)) yield line;
    if (this.#form !== 'array') return;
    for (const item of this.#checkedItems(Buffer.concat(this.#held))) {
      this.#items++;
      yield item;
    }
  }

  #holds(line: Uint8Array): boolean {
    if (this.#form === undefined) {
      const text = Buffer.from(line).toString().trim();
      if (text !== '') this.#form = text[0] === '[' && this.#problem(line) ? 'array' : 'lines';
    }
    if (this.#form !== 'array') return false;
    this.#held.push(line, LF);
    this.#heldBytes += line.length + 1;
    if (this.#heldBytes <= LINE_BYTES_MAX) return true;
    throw new CommandError(
      `a JSON array can have ${LINE_BYTES_MAX / 1024 / 1024} MiB; jq -c '.[]' converts it to lines`,
    );
  }

  #checkedItems(bytes: Buffer): Uint8Array[] {
    const text = bytes.toString();
    let length: number;
    try {
      if (!isUtf8(bytes)) throw new TypeError('it is not UTF-8 text');
      ({ length } = JSON.parse(text));
    } catch (thrown) {
      throw new CommandError(
        `the input is not one JSON array (${escapeControlCharacters(errorMessageOf(thrown))}), and has no valid record on its first line: ${this.#problem(this.#held[0] ?? bytes)}`,
      );
    }
    if (this.#problem(bytes) === undefined)
      throw new CommandError(
        "the array also fits the schema as one value; jq -c . converts it to one record, and jq -c '.[]' to one for each item",
      );
    const textOf = lazyRawJsonMembers(() => text);
    return Array.from({ length }, (_, at) => {
      const item = Buffer.from(textOf(at));
      const problem = this.#problem(item);
      if (problem === undefined) return item;
      throw new CommandError(`item ${at + 1}: ${problem}`);
    });
  }

  /** Says why the bytes are no valid record. Undefined if they are one. */
  #problem(bytes: Uint8Array): string | undefined {
    try {
      return void this.#parse(bytes, 1);
    } catch (thrown) {
      if (!(thrown instanceof CommandError)) throw thrown;
      return thrown.message.replace(/^line 1: /, '');
    }
  }
}

/** The tokens of .proto text. */
import { Buffer } from 'node:buffer';
import { scalarFromProtoLiteral, unescapeProtoString } from './scalars.ts';
import type { ProtoLiteral } from './scalars.ts';
import type { SpendWorkBudget } from './values.ts';

export const PROTO_NAME_LENGTH_MAX = 512;
export const PROTO_IDENTIFIER_PATTERN: RegExp = /^[A-Za-z_]\w*$/;
export const PROTO_DOTTED_NAME_PATTERN: RegExp = /^\.?[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*$/;

const SPACE = /\s+|\/\/[^\r\n]*|\/\*[^]*?\*\//y;
const TOKEN = /\.?\d(?:[eE][+-]|[\w.])*|[\w.]+|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|\/\*|[^]|$/y;

/** Throws a `SchemaError` for the given offset in the text. */
export type ThrowSchemaErrorAt = (at: number | undefined, message: string) => never;

export class ProtoTokenizer {
  /** The next token. It is empty at the end of the text. */
  protected token = '';
  protected at = 0;
  protected readonly failAt: ThrowSchemaErrorAt;
  protected readonly spend: SpendWorkBudget;
  readonly #text: string;

  constructor(text: string, spend: SpendWorkBudget, failAt: ThrowSchemaErrorAt) {
    this.#text = text;
    this.spend = spend;
    this.failAt = failAt;
    this.next();
  }

  protected next(): string {
    const taken = this.token;
    SPACE.lastIndex = this.at += taken.length;
    while (SPACE.test(this.#text)) this.at = SPACE.lastIndex;
    TOKEN.lastIndex = this.at;
    this.token = TOKEN.exec(this.#text)?.[0] ?? '';
    this.spend(1);
    if (this.token === '/*') this.fail('the comment has no end');
    if (this.token === '"' || this.token === "'") this.fail('the string has no end');
    if (this.token.length > PROTO_NAME_LENGTH_MAX && !this.isString())
      this.fail(`a name or number has more than ${PROTO_NAME_LENGTH_MAX} characters`);
    return taken;
  }

  protected fail(message: string): never {
    return this.failAt(this.at, message);
  }

  protected expected(what: string): never {
    const found = this.token === '' ? 'the end' : JSON.stringify(this.token.slice(0, 40));
    return this.fail(`expected ${what}, but found ${found}`);
  }

  protected accept(token: string): boolean {
    return this.token === token && this.next() === token;
  }

  protected expect(token: string): void {
    if (!this.accept(token)) this.expected(`"${token}"`);
  }

  protected isString(): boolean {
    return this.token.startsWith('"') || this.token.startsWith("'");
  }

  protected identifier(): string {
    return PROTO_IDENTIFIER_PATTERN.test(this.token) ? this.next() : this.expected('a name');
  }

  protected dottedName(): string {
    const { at } = this;
    let name = /^[\w.]/.test(this.token) ? this.next() : this.expected('a name');
    while (
      name.length <= PROTO_NAME_LENGTH_MAX &&
      this.token !== '' &&
      (name.endsWith('.') || this.token.startsWith('.'))
    )
      name += this.next();
    return PROTO_DOTTED_NAME_PATTERN.test(name) ? name : this.failAt(at, 'the name is invalid');
  }

  protected literal(): ProtoLiteral {
    const parts = [];
    for (; this.isString(); this.next()) {
      this.spend(this.token.split('\\').length / 2);
      parts.push(
        unescapeProtoString(this.token.slice(1, -1)) ??
          this.fail('the string has an invalid escape'),
      );
    }
    if (parts.length > 0) return Buffer.concat(parts);
    const sign = this.accept('-') ? '-' : '';
    return /^[\w.]/.test(this.token) ? sign + this.next() : this.expected('a value');
  }

  protected string(): string {
    const { at } = this;
    const value = scalarFromProtoLiteral('string', this.literal());
    return typeof value === 'string' ? value : this.failAt(at, 'expected a string in UTF-8');
  }

  protected integer(): number {
    const { at } = this;
    const value = scalarFromProtoLiteral('int32', this.literal());
    return typeof value === 'number' ? value : this.failAt(at, 'expected an integer of 32 bits');
  }
}

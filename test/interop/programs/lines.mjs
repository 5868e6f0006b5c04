/** What the Node.js programs share: requests and answers as lines, and members of groups that are asked for records. */
import { createInterface } from 'node:readline';
import { inspect } from 'node:util';

const TAKEN_MS = 5;

/** See `logins.ts`. */
export const LOGIN = JSON.parse(process.env.LOGIN ?? '{}');

/** In JSON, each character of a string is one byte. */
export const bytesOf = (text) => (text === null ? null : Buffer.from(text, 'latin1'));
export const textOf = (bytes) => (bytes === null ? null : (bytes?.toString('latin1') ?? null));

/** Answers each line of the input. */
export async function serve(actions) {
  for await (const line of createInterface({ input: process.stdin })) {
    const { action, ...request } = JSON.parse(line);
    let answer;
    try {
      answer = { answer: (await actions[action](request)) ?? null };
    } catch (error) {
      answer = { error: inspect(error, { depth: 5 }) };
    }
    process.stdout.write(`${JSON.stringify(answer)}\n`);
  }
  process.exit(0);
}

/** Holds records until they are asked for. They count as processed when the next ones are asked for. */
export class Inbox {
  #records = [];
  #taken = [];

  /** Resolves when the records are processed. */
  put(records) {
    this.#records.push(...records);
    return new Promise((done) => this.#taken.push({ done, isShown: false }));
  }

  /** Waits up to `ms` for records. */
  async take(ms) {
    this.#finish();
    const end = performance.now() + ms;
    while (this.#records.length === 0 && performance.now() < end) {
      await new Promise((done) => setTimeout(done, TAKEN_MS));
    }
    for (const each of this.#taken) each.isShown = true;
    return this.#records.splice(0);
  }

  #finish() {
    const shown = this.#taken.filter(({ isShown }) => isShown);
    this.#taken = this.#taken.filter(({ isShown }) => !isShown);
    for (const { done } of shown) done();
  }

  /** What was shown is processed; the rest is not. */
  close() {
    this.#finish();
  }
}

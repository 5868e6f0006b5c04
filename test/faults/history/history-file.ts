/** Writes what the clients of one topic did and saw, for `check.py`. README.md has the format. */
import { execFile } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Relevo } from '@relevo/client';

type HistoryEvent =
  | { type: 'send'; client: string; partition: number; value: string }
  | { type: 'ack'; value: string; offset: number }
  | { type: 'fail' | 'unknown'; value: string }
  | { type: 'read'; client: string; partition: number; offset: number; value: string }
  | { type: 'ask' | 'final'; client: string }
  | { type: 'end'; client: string; partition: number; offset: number }
  | { type: 'done' };

interface Place {
  readonly partition: number;
  readonly offset: number;
}

const CHECKER = join(import.meta.dirname, 'check.py');
const BUFFERED_CHARACTERS_MAX = 2 ** 16;
const REPORT_BYTES_MAX = 2 ** 28;
const FOUND_ANOMALIES = 1;

export class HistoryFile {
  readonly #path: string;
  #buffered = '';

  constructor(path: string) {
    this.#path = path;
    writeFileSync(path, '');
  }

  /** Add the start of a call before making it, and its result after getting it. */
  add(event: HistoryEvent): void {
    this.#buffered += `${JSON.stringify(event)}\n`;
    if (this.#buffered.length > BUFFERED_CHARACTERS_MAX) this.#flush();
  }

  addRead(client: string, { partition, offset, value }: Place & { readonly value: unknown }): void {
    this.add({ type: 'read', client, partition, offset, value: String(value) });
  }

  /** Asks for the end of each partition, and adds the question and the answers. */
  async askForEnds(client: string, relevo: Relevo, topic: string): Promise<readonly Place[]> {
    this.add({ type: 'ask', client });
    const ends = await relevo.admin.listOffsets({ topic, at: 'latest' });
    for (const { partition, offset } of ends) this.add({ type: 'end', client, partition, offset });
    return ends;
  }

  /** Ends the history. Returns its anomalies as `kind: text`. Rejects if it cannot be checked. */
  check(): Promise<string[]> {
    this.add({ type: 'done' });
    this.#flush();
    return new Promise((resolve, reject) => {
      execFile('python3', [CHECKER, this.#path], { maxBuffer: REPORT_BYTES_MAX }, (cause, out) => {
        if (cause === null) resolve([]);
        else if (cause.code === FOUND_ANOMALIES && out !== '') resolve(out.trimEnd().split('\n'));
        else reject(new Error(`cannot check ${this.#path} (it needs python3)`, { cause }));
      });
    });
  }

  #flush(): void {
    appendFileSync(this.#path, this.#buffered);
    this.#buffered = '';
  }
}

/**
 * Output of a command. Results go to stdout, as text or as JSON (--json). Progress, notes and
 * errors go to stderr, so that a pipe only gets results.
 *
 * Ids, keys and error messages are untrusted, so every method except `bytes` escapes control
 * characters. In table cells, notes and the strings of a result, line breaks are escaped too.
 *
 * The `relevo` commands in results and notes get the connection in use, except in `verbatim` ones.
 */
import type { Writable } from 'node:stream';
import stringWidth from 'fast-string-width';
import { escapeControlCharacters, escapeControlCharactersDeep } from '@relevo/base/printable';
import { CommandError, EXIT_CODES } from './exit-codes.ts';
import {
  stringsResemblingCommands,
  addConnectionFlagsInJson,
  addConnectionFlagsToCommands,
  type ConnectionFlags,
} from './printed-commands.ts';
import {
  NO_STYLE,
  escapeControlsExceptColours,
  sanitizeForTerminal,
  terminalStyleOf,
  type Environment,
  type TerminalStyle,
} from './style.ts';

export interface StandardStreams {
  /** The environment variables, from which NO_COLOR and FORCE_COLOR are read. */
  readonly env?: Environment;
  readonly stdout: Writable & { readonly isTTY?: boolean; readonly columns?: number };
  readonly stderr: Writable & { readonly isTTY?: boolean; readonly columns?: number };
}

export type TableCell = string | number | boolean | null | undefined;

/** The cluster that a destructive command changes. */
export interface DestructiveCommandCluster {
  readonly id: string;
  readonly bootstrap: readonly string[];
  /** Where the addresses are from: `--bootstrap`, `RELEVO_BOOTSTRAP`, `profile prod` or `the default`. */
  readonly from: string;
}

export class CliOutput {
  /** Whether results are JSON. */
  readonly json: boolean;
  /** The functions that colour text for stdout. They leave it unchanged if colours are off. */
  readonly style: TerminalStyle;
  /** Colours for errors and notes. */
  readonly noteStyle: TerminalStyle;
  /** The connection that printed commands get. */
  connection: ConnectionFlags = {};
  /** The arguments of the command line, which messages quote. */
  names: readonly string[] = [];
  /** Set for a destructive command once it has connected. Its results then name the cluster. */
  changedCluster: DestructiveCommandCluster | undefined;
  #hasNotedCluster = false;
  readonly #streams: StandardStreams;
  readonly #gone = new AbortController();
  /** Why stdout could not be written. */
  #failure: Error | undefined;
  #drained: Promise<void> | undefined;

  constructor(streams: StandardStreams, json: boolean) {
    this.#streams = streams;
    this.json = json;
    this.style = json ? NO_STYLE : terminalStyleOf(streams.stdout, streams.env ?? {});
    this.noteStyle = json ? NO_STYLE : terminalStyleOf(streams.stderr, streams.env ?? {});
    streams.stdout.on('error', (error: NodeJS.ErrnoException) => {
      // EPIPE is not a failure: the reading process has exited early, as with `| head`.
      if (error.code !== 'EPIPE') this.#failure ??= error;
      this.#gone.abort();
    });
    streams.stdout.on('close', () => this.#gone.abort());
    // Ignore errors from writing to stderr, because there is nowhere left to report them.
    streams.stderr.on('error', () => undefined);
  }

  /** False if the reader of stdout is gone or stdout cannot be written. */
  get open(): boolean {
    return !this.#gone.signal.aborted;
  }

  /** Aborted when stdout is closed or can no longer be written. */
  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  /** Waits until stdout is flushed. Returns false if it has closed or failed, so that output may be lost. */
  async written(): Promise<boolean> {
    if (this.open)
      await new Promise<void>((resolve) => this.#streams.stdout.write('', () => resolve()));
    // Wait one more event-loop turn: a failed write emits `error` only after calling its callback.
    await new Promise<void>((resolve) => void setImmediate(resolve));
    return this.open;
  }

  /** Waits until stdout is flushed. Rejects if a write has failed, unless the reader just closed the pipe. */
  async settled(): Promise<void> {
    await this.written();
    if (this.#failure === undefined) return;
    throw new CommandError(
      `cannot write to stdout: ${this.#failure.message}; the output is incomplete`,
      EXIT_CODES.failed,
      { cause: this.#failure },
    );
  }

  /** Whether stdout is a terminal. */
  get terminal(): boolean {
    return this.#streams.stdout.isTTY === true;
  }

  /** Whether stderr is a terminal. */
  get progressTerminal(): boolean {
    return this.#streams.stderr.isTTY === true;
  }

  /** Prints the command's result: `value` as one line of JSON with --json, and otherwise `human(value)`. */
  result<Value>(value: Value, human: (shown: Value) => string): void {
    const text = this.json
      ? JSON.stringify(this.#withCluster(value))
      : human(escapeControlCharactersDeep(value));
    const data = text.includes('relevo ')
      ? escapeControlCharactersDeep(stringsResemblingCommands(value))
      : [];
    if (text !== '') this.verbatimLine(this.withConnectionInCommands(text, data));
    this.noteCluster();
  }

  /** Like `result`, for stored data such as a schema: text in it that looks like a command stays as it is. */
  verbatimResult<Value>(value: Value, human: (shown: Value) => string): void {
    const text = this.json ? JSON.stringify(value) : human(escapeControlCharactersDeep(value));
    if (text !== '') this.verbatimLine(text);
  }

  #withCluster(value: unknown): unknown {
    const { changedCluster } = this;
    const isObject = typeof value === 'object' && !Array.isArray(value);
    return changedCluster !== undefined && isObject ? { ...value, changedCluster } : value;
  }

  /** Names the changed cluster on stderr, once. A command that waits for long calls this before it waits. */
  noteCluster(): void {
    if (this.changedCluster === undefined || this.json || this.#hasNotedCluster) return;
    this.#hasNotedCluster = true;
    const { id, bootstrap, from } = this.changedCluster;
    this.note(`in cluster ${id} at ${bootstrap.join(',')} (from ${from})`);
  }

  /** Adds the connection to the commands in a text, which may be a line of JSON, but not to those in `data`. */
  withConnectionInCommands(text: string, data: readonly string[] = []): string {
    const isJson = this.json && /^(\{.*\}|\[.*\])$/s.test(text);
    return (isJson ? addConnectionFlagsInJson : addConnectionFlagsToCommands)(
      text,
      this.connection,
      [...this.names, ...data],
    );
  }

  /** Prints a line on stdout. */
  line(text: string): void {
    this.verbatimLine(this.withConnectionInCommands(text));
  }

  /** Like `line`, for stored data such as a record. */
  verbatimLine(text: string): void {
    if (this.open) this.#streams.stdout.write(`${sanitizeForTerminal(text)}\n`);
  }

  /** Writes bytes to stdout; resolves when more may be written. */
  async bytes(chunk: Uint8Array): Promise<void> {
    const { stdout } = this.#streams;
    if (!this.open || stdout.write(chunk)) return;
    await this.#untilDrained();
  }

  /** Resolves when stdout has drained, closed or failed. */
  #untilDrained(): Promise<void> {
    const { stdout } = this.#streams;
    const gone = this.#gone.signal;
    this.#drained ??= new Promise((resolve) => {
      const done = (): void => {
        stdout.off('drain', done);
        gone.removeEventListener('abort', done);
        this.#drained = undefined;
        resolve();
      };
      stdout.on('drain', done);
      gone.addEventListener('abort', done);
    });
    return this.#drained;
  }

  /** Prints one line on stderr for each argument. */
  note(...lines: readonly string[]): void {
    const text = lines
      .map((line) => escapeControlsExceptColours(this.withConnectionInCommands(line)))
      .join('\n');
    this.#streams.stderr.write(`${sanitizeForTerminal(text)}\n`);
  }

  /** Replaces the last line of stderr, if it is a terminal. */
  progress(text: string): void {
    if (this.progressTerminal)
      this.#streams.stderr.write(
        `\r\u001b[2K${escapeControlCharacters(this.withConnectionInCommands(text))}`,
      );
  }

  /** Removes the progress line. */
  progressDone(): void {
    if (this.progressTerminal) this.#streams.stderr.write('\r\u001b[2K');
  }
}

/** A text table. Columns of numbers are right-aligned, except the first column, which names the row. */
export function formatTable(
  head: readonly string[],
  rows: readonly (readonly TableCell[])[],
  style: TerminalStyle = NO_STYLE,
): string {
  const numeric = head.map(
    (_, column) =>
      column > 0 &&
      rows.every((row) => typeof row[column] === 'number' || row[column] === undefined),
  );
  const cells = [head.map((name) => style.bold(name)), ...rows.map((row) => row.map(show))];
  const widths = head.map((_, column) =>
    cells.reduce((width, row) => Math.max(width, stringWidth(row[column] ?? '')), 0),
  );
  const padded = (text: string, column: number): string => {
    const padding = ' '.repeat(Math.max(0, (widths[column] ?? 0) - stringWidth(text)));
    return numeric[column] === true && rows.length > 0 ? padding + text : text + padding;
  };
  return cells
    .map((row) => row.map(padded).join('  ').trimEnd())
    .filter((line) => line !== '')
    .join('\n');
}

const show = (cell: TableCell): string =>
  cell === undefined || cell === null ? '-' : escapeControlsExceptColours(String(cell));

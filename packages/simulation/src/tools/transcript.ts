/**
 * A readable timeline of a run's faults, leader changes, acknowledgements and warnings. The short
 * form omits routine log lines, and condenses consecutive acknowledgements to the latest ones.
 */
import { COVERAGE_TRACKED_LOG_MESSAGES } from './coverage.ts';

interface Line {
  readonly timeMs: number;
  readonly kind: string;
  readonly target: string;
  readonly text: string;
}

/** At this number of lines the older half is dropped. */
const LINES_MAX = 100_000;
const TEXT_CHARACTERS_MAX = 220;

export class SimulationTranscript {
  readonly #isFull: boolean;
  readonly #lines: Line[] = [];
  readonly #acks = new Map<string, { last: Line; count: number }>();
  #dropped = 0;

  constructor(isFull: boolean) {
    this.#isFull = isFull;
  }

  add(line: Line): void {
    if (this.#isFull) this.#push(line);
    else if (line.kind === 'ack') {
      const count = (this.#acks.get(line.target)?.count ?? 0) + 1;
      this.#acks.set(line.target, { last: line, count });
    } else if (!isRoutine(line)) {
      this.#flushAcks();
      this.#push(line);
    }
  }

  lines(): string[] {
    this.#flushAcks();
    const lines = this.#lines.map(({ timeMs, kind, target, text }) => {
      const isWhole = this.#isFull || text.length <= TEXT_CHARACTERS_MAX;
      const shown = isWhole ? text : `${text.slice(0, TEXT_CHARACTERS_MAX)} …`;
      return `${timeMs.toFixed(1).padStart(9)} ms  ${target.padEnd(10)} ${kind.padEnd(6)} ${shown}`;
    });
    return this.#dropped === 0
      ? lines
      : [`(${this.#dropped} earlier lines are left out)`, ...lines];
  }

  #flushAcks(): void {
    const acks = [...this.#acks.values()].sort((a, b) => a.last.timeMs - b.last.timeMs);
    this.#acks.clear();
    for (const { last, count } of acks) {
      this.#push(count === 1 ? last : { ...last, text: `${last.text} (and ${count - 1} before)` });
    }
  }

  #push(line: Line): void {
    const last = this.#lines.at(-1);
    // Merge network events of the same kind and time into one transcript line.
    if (line.target === 'network' && last?.kind === line.kind && last.timeMs === line.timeMs) {
      this.#lines[this.#lines.length - 1] = { ...last, text: `${last.text}, ${line.text}` };
    } else if (this.#lines.push(line) >= LINES_MAX) {
      this.#dropped += this.#lines.splice(0, LINES_MAX / 2).length;
    }
  }
}

const isRoutine = ({ kind, text }: Line): boolean =>
  kind === 'append' ||
  kind === 'mqtt' ||
  kind === 'debug' ||
  (kind === 'info' && !COVERAGE_TRACKED_LOG_MESSAGES.some((event) => text.startsWith(event)));

/** Tracks the open consumers and workers of a client, to close them, report their health and warn of leaks. */
import type { Logger } from '@relevo/base/ports';
import type { RelevoError } from '@relevo/client-connection/errors';
import { stoppedReaderProblem } from './health/failures.ts';
import type { RawClientHealth, HealthProblem } from './health/health.ts';
import type { UnregisterHealthActivity } from './health/reporting.ts';

interface Reader {
  close(): Promise<void>;
  /** Resolves when a group consumer has fully closed, which can be later than its `close()` resolves. */
  readonly closed?: Promise<void>;
}

export interface ConsumerOrWorkerLabel {
  /** A human-readable name, for example `a worker of queue "mail"`. */
  readonly name: string;
  /** Whether this is a group consumer or a queue worker. Those must finish their current records when closed. */
  readonly isMember: boolean;
}

/** A leak warning is logged at this many open consumers and workers, well before gRPC's stream limit is hit. */
const MANY = 100;
const FAILURES_KEPT_MAX = 100;

export class OpenConsumersAndWorkers {
  readonly #logger: Logger;
  readonly #labels = new Map<
    Reader,
    ConsumerOrWorkerLabel & { readonly activity: () => RawClientHealth }
  >();
  /** The problem of each failed group consumer or worker, by name, until a new one with that name opens. */
  readonly #failures = new Map<string, HealthProblem>();
  /** Readers of libraries, which open and close on their own. */
  readonly #reported = new Set<{
    readonly name: string;
    readonly activity: () => RawClientHealth;
  }>();
  #warnAt = MANY;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get members(): readonly ConsumerOrWorkerLabel[] {
    return [...this.#labels.values()].filter(({ isMember }) => isMember);
  }

  /** Returns the health of all open consumers and workers, and of group members that an error has closed. */
  activities(): (ConsumerOrWorkerLabel & RawClientHealth)[] {
    const all = [...this.#labels.values()].map(({ activity, ...label }) => ({
      ...label,
      ...activity(),
    }));
    for (const { name, activity } of this.#reported)
      all.push({ name, isMember: true, ...activity() });
    for (const [name, problem] of this.#failures)
      all.push({ name, isMember: true, state: 'failed', problems: [problem] });
    return all;
  }

  activityOf(reader: Reader): RawClientHealth | undefined {
    return this.#labels.get(reader)?.activity();
  }

  add(reader: Reader, label: ConsumerOrWorkerLabel, activity: () => RawClientHealth): void {
    this.#labels.set(reader, { ...label, activity });
    this.#failures.delete(label.name);
    if (this.#labels.size < this.#warnAt) return;
    this.#warnAt *= 2;
    const counts = new Map<string, number>();
    for (const { name } of this.#labels.values()) counts.set(name, (counts.get(name) ?? 0) + 1);
    const [most] = [...counts].reduce((a, b) => (b[1] > a[1] ? b : a));
    this.#logger.warn(
      'many readers are open: close those that you no longer read, because they keep their streams and records',
      { readerCount: this.#labels.size, most },
    );
  }

  /** Adds a library's reader to `activities`, until the returned function is called. */
  report(name: string, activity: () => RawClientHealth): UnregisterHealthActivity {
    const entry = { name, activity };
    this.#reported.add(entry);
    this.#failures.delete(name);
    return (error) => {
      if (this.#reported.delete(entry) && error !== undefined) this.#keepFailure(name, error);
    };
  }

  /** Unregisters a closed consumer or worker. If it failed, `error` is kept for health checks. */
  delete(reader: Reader, error?: RelevoError): void {
    if (error !== undefined && error.code !== 'ABORTED') this.#noteFailure(reader, error);
    this.#labels.delete(reader);
  }

  #noteFailure(reader: Reader, error: RelevoError): void {
    const name = this.#labels.get(reader)?.name;
    if (name === undefined) return;
    // Ignore the failure if the application has already opened a new reader with the same name.
    const [newest] = [...this.#labels].findLast(([, label]) => label.name === name) ?? [];
    if (newest === reader) this.#keepFailure(name, error);
  }

  #keepFailure(name: string, error: RelevoError): void {
    if (this.#failures.size < FAILURES_KEPT_MAX)
      this.#failures.set(name, stoppedReaderProblem(error));
  }

  /** Closes all group consumers and queue workers. One whose for-await loop is busy may finish closing later. */
  async closeMembers(): Promise<void> {
    const members = [...this.#labels].filter(([, { isMember }]) => isMember);
    await Promise.all(members.map(([reader]) => reader.close()));
  }

  async close({ onlyMembers = false }: { readonly onlyMembers?: boolean } = {}): Promise<void> {
    const readers = [...this.#labels].filter(([, { isMember }]) => isMember || !onlyMembers);
    await Promise.all(readers.map(([one]) => one.close().then(() => one.closed)));
  }
}

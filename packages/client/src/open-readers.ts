/** The consumers and workers of a client, with names for its log. Unlike a producer, a dropped reader cannot be told from a slow one. */
import type { Logger } from '@relevo/base/ports';

interface Reader {
  close(): Promise<void>;
  /** Only of a reader whose `close` can resolve before it is closed. */
  readonly closed?: Promise<void>;
}

export interface ReaderLabel {
  /** For people: `a worker of queue "mail"`. */
  readonly name: string;
  /** A member of a group or a queue has work to finish when it is closed. */
  readonly isMember: boolean;
}

/** The first warning comes well before the readers have used up the streams of a connection. */
const MANY = 100;

export class OpenReaders {
  readonly #logger: Logger;
  readonly #labels = new Map<Reader, ReaderLabel>();
  #warnAt = MANY;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get members(): readonly ReaderLabel[] {
    return [...this.#labels.values()].filter(({ isMember }) => isMember);
  }

  add(reader: Reader, label: ReaderLabel): void {
    this.#labels.set(reader, label);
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

  delete(reader: Reader): void {
    this.#labels.delete(reader);
  }

  /** Resolves when the members are closed, except those with a busy loop. */
  async closeMembers(): Promise<void> {
    const members = [...this.#labels].filter(([, { isMember }]) => isMember);
    await Promise.all(members.map(([reader]) => reader.close()));
  }

  async close(): Promise<void> {
    await Promise.all([...this.#labels.keys()].map((one) => one.close().then(() => one.closed)));
  }
}

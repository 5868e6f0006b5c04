import type { Join, Program, ReadRecord } from './program.ts';

/** How long a member waits for records at a time. */
const POLL_MS = 100;

/** A program that is a member of a group and reads all the time. */
export class Member {
  readonly program: Program;
  readonly records: ReadRecord[] = [];
  partitions: readonly number[] = [];
  #isReading = true;
  #reading: Promise<void> = Promise.resolve();

  private constructor(program: Program) {
    this.program = program;
  }

  static async join(program: Program, facts: Join): Promise<Member> {
    const member = new Member(program);
    await program.ask('join', facts);
    member.#reading = member.#read();
    // It is awaited later.
    member.#reading.catch(() => undefined);
    return member;
  }

  /** Fails if the member has failed. */
  async check(): Promise<void> {
    if (!this.#isReading) await this.#reading;
  }

  /** All that it has read is committed. */
  async leave(): Promise<void> {
    this.#isReading = false;
    await this.#reading;
    await this.program.ask('leave', {});
  }

  async kill(): Promise<void> {
    const reading = this.#reading.catch(() => undefined);
    this.#isReading = false;
    await this.program.kill();
    await reading;
  }

  async #read(): Promise<void> {
    try {
      while (this.#isReading) {
        const { records, partitions } = await this.program.ask('poll', { ms: POLL_MS });
        this.records.push(...records);
        this.partitions = partitions;
      }
    } finally {
      this.#isReading = false;
    }
  }
}

const valuesOf = (members: readonly Member[]): Set<string | null> =>
  new Set(members.flatMap(({ records }) => records.map(({ value }) => value)));

/** How many of the wanted records no member has read yet. Fails if a member that should run has failed. */
export async function missingIn(
  members: readonly Member[],
  wanted: readonly string[],
  running: readonly Member[] = members,
): Promise<number> {
  await Promise.all(running.map((member) => member.check()));
  const seen = valuesOf(members);
  return wanted.filter((value) => !seen.has(value)).length;
}

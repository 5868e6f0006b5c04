import type { Figures } from '../lib/figures.ts';
import { clockMs, longestPauseMs, shareMs, takeoverMs } from '../faults/chaos/group-events.ts';
import type { GroupEvent } from '../faults/chaos/group-events.ts';
import type { GroupProcess } from '../faults/chaos/group-process.ts';
import { pause, until } from '../lib/wait.ts';

export const PARTITIONS = 12;
const MEMBERS = 3;
/** How long all members read steadily before something happens, and are watched after it. */
const STEADY_MS = 1_500;
/** Kafka notices after 45 s that a member is dead. */
const DEADLINE_MS = 120_000;

/** A group of three members that reads a topic. While it is measured, the topic needs a steady load. */
export class MeasuredGroup {
  readonly #newMember: (name: string) => GroupProcess;
  readonly #members: readonly GroupProcess[];
  #joined = 0;

  private constructor(newMember: (name: string) => GroupProcess, members: readonly GroupProcess[]) {
    this.#newMember = newMember;
    this.#members = members;
  }

  /** `newMember` starts a process that waits until it may join. */
  static async start(newMember: (name: string) => GroupProcess): Promise<MeasuredGroup> {
    const members = Array.from({ length: MEMBERS }, (_, at) => newMember(`member-${at + 1}`));
    await Promise.all(members.map((member) => member.ready()));
    for (const member of members) member.join();
    return new MeasuredGroup(newMember, members);
  }

  /** How long a new member waits for its share, and the longest pause of the others until then. */
  async memberJoins(): Promise<Figures> {
    const { member, joinedMs, waitedMs } = await this.#join();
    const window = { fromMs: joinedMs, toMs: joinedMs + waitedMs + STEADY_MS };
    const pauseMs = await this.#pauseMs(member, window);
    await member.leave();
    return { shareMs: waitedMs, pauseMs };
  }

  /**
   * How long it takes until all partitions of a killed member are read again, and the longest pause
   * of the others when they get them.
   */
  async memberIsKilled(): Promise<Figures> {
    const { member } = await this.#join();
    await pause(STEADY_MS);
    const killedMs = clockMs();
    await member.kill();
    const waitedMs = await finite('the partitions of the killed member are read', () =>
      takeoverMs(this.#events(member), member.name, killedMs),
    );
    const takenMs = killedMs + waitedMs;
    const window = { fromMs: takenMs - STEADY_MS, toMs: takenMs + STEADY_MS };
    return { takeoverMs: waitedMs, pauseMs: await this.#pauseMs(member, window) };
  }

  async stop(): Promise<void> {
    await Promise.all(this.#members.map((member) => member.kill()));
  }

  async #join(): Promise<{
    readonly member: GroupProcess;
    readonly joinedMs: number;
    readonly waitedMs: number;
  }> {
    for (const member of this.#members) member.forgetEvents();
    const member = this.#newMember(`joined-${++this.#joined}`);
    await member.ready();
    await until('the members share the partitions', () => this.#isShared(), {
      everyMs: 200,
      deadlineMs: DEADLINE_MS,
      state: () => [...this.#owners()],
    });
    await pause(STEADY_MS);
    await this.#allReadAfter(clockMs());
    const joinedMs = clockMs();
    member.join();
    const share = PARTITIONS / (MEMBERS + 1);
    const waitedMs = await finite('the new member has its share', () =>
      shareMs(member.events, member.name, share),
    );
    return { member, joinedMs, waitedMs };
  }

  #isShared(): boolean {
    const owners = [...this.#owners().values()];
    return this.#members.every(
      ({ name }) => owners.filter((owner) => owner === name).length === PARTITIONS / MEMBERS,
    );
  }

  /** The member that got the last record of each partition. */
  #owners(): ReadonlyMap<number, string> {
    const got = this.#events().filter(({ what }) => what === 'got');
    return new Map(got.map(({ partition, instance }) => [partition, instance]));
  }

  #events(...others: readonly GroupProcess[]): readonly GroupEvent[] {
    return [...this.#members, ...others]
      .flatMap(({ events }) => events)
      .toSorted((one, other) => one.atMs - other.atMs);
  }

  async #pauseMs(mover: GroupProcess, window: { fromMs: number; toMs: number }): Promise<number> {
    // A member that still pauses would not count.
    await this.#allReadAfter(window.toMs);
    return longestPauseMs(this.#events(mover), mover.name, window);
  }

  async #allReadAfter(timeMs: number): Promise<void> {
    const lastMs = ({ events }: GroupProcess): number =>
      events.findLast(({ what }) => what === 'got')?.atMs ?? 0;
    await until(
      'all members go on reading',
      () => this.#members.every((member) => lastMs(member) > timeMs),
      { everyMs: 50, deadlineMs: DEADLINE_MS },
    );
  }
}

/** Waits until a time is known. */
const finite = (what: string, timeMs: () => number): Promise<number> =>
  until(
    what,
    () => {
      const ms = timeMs();
      return Number.isFinite(ms) && ms;
    },
    { everyMs: 500, deadlineMs: DEADLINE_MS },
  );

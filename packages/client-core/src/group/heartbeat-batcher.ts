/**
 * Batches the heartbeats of all group members that share a connection into one "renewal" message,
 * which costs the broker far less. The message is sent on the stream of one of these members. If a
 * member's session is not renewed that way, the member sends a normal heartbeat.
 */
import type { Timers } from '@relevo/base/ports';

/** The most members that one renewal message covers. */
const MEMBERS_MAX = 200;
/** How long to collect members' heartbeats for one message. Their timers are due together, but fire one by one. */
const GATHER_MS = 3;

export interface HeartbeatingGroupMember {
  readonly group: string;
  readonly memberId: string;
  readonly memberEpoch: number;
}

export interface BatchedHeartbeat<Answer> {
  readonly member: HeartbeatingGroupMember;
  /** Sends one message that renews the sessions of all `members`. `onAnswers` gets `[]` if it is not answered. */
  carry(
    members: readonly HeartbeatingGroupMember[],
    onAnswers: (answers: readonly Answer[]) => void,
  ): void;
  /** Called with the answer, or with undefined if the member must send its own heartbeat. */
  done(answer: Answer | undefined): void;
}

export class HeartbeatBatcher<Answer extends Pick<HeartbeatingGroupMember, 'memberEpoch'>> {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #waiting: BatchedHeartbeat<Answer>[] = [];

  constructor(timers: Pick<Timers, 'after'>) {
    this.#timers = timers;
  }

  add(renewal: BatchedHeartbeat<Answer>): void {
    if (this.#waiting.push(renewal) > 1) return;
    this.#timers.after(GATHER_MS, () => {
      while (this.#waiting.length > 0) this.#send(this.#waiting.splice(0, MEMBERS_MAX));
    });
  }

  #send(renewals: readonly BatchedHeartbeat<Answer>[]): void {
    const onAnswers = (answers: readonly Answer[]): void => {
      for (const [at, renewal] of renewals.entries()) {
        const answer = answers[at];
        renewal.done(answer?.memberEpoch === renewal.member.memberEpoch ? answer : undefined);
      }
    };
    const members = renewals.map(({ member }) => member);
    // A renewal for a single member saves nothing, so let it send a heartbeat.
    if (members.length === 1) onAnswers([]);
    else renewals[0]?.carry(members, onAnswers);
  }
}

/**
 * Renews the sessions of the members on one connection with one message, which costs a broker far less than a heartbeat from
 * each. The stream of any of them carries it. A member that is not renewed, for whatever reason, sends its own heartbeat.
 */
import type { Timers } from '@relevo/base/ports';

/** The most members that one renewal message covers. */
const MEMBERS_MAX = 200;
/** How long to collect renewals. The members' timers are set for the same time, but do not fire at once. */
const GATHER_MS = 3;

export interface RenewedMember {
  readonly group: string;
  readonly memberId: string;
  readonly memberEpoch: number;
}

export interface Renewal<Answer> {
  readonly member: RenewedMember;
  /** Renews the sessions of `members` over this member's stream. `onAnswers` gets one answer each, or `[]`. */
  carry(members: readonly RenewedMember[], onAnswers: (answers: readonly Answer[]) => void): void;
  /** Called with the answer, or with undefined if the member must send its own heartbeat. */
  done(answer: Answer | undefined): void;
}

export class Renewals<Answer extends Pick<RenewedMember, 'memberEpoch'>> {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #waiting: Renewal<Answer>[] = [];

  constructor(timers: Pick<Timers, 'after'>) {
    this.#timers = timers;
  }

  add(renewal: Renewal<Answer>): void {
    if (this.#waiting.push(renewal) > 1) return;
    this.#timers.after(GATHER_MS, () => {
      while (this.#waiting.length > 0) this.#send(this.#waiting.splice(0, MEMBERS_MAX));
    });
  }

  #send(renewals: readonly Renewal<Answer>[]): void {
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

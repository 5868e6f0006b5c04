/** Collects the log records, replies and member notifications that result from one request or timer event. */
import type { ApiError } from '@relevo/base/errors';
import type { CallId, CoordinatorRecord, Decision, Now, Reply } from '../shard.ts';
import type { JoinGroupAnswer, LeftMember, SyncGroupAnswer } from './classic-calls.ts';
import type { Outcome } from './consumer-groups.ts';
import type { ConsumerHeartbeatAnswer, HeartbeatNowNotice } from './group-calls.ts';

type Answer =
  | ConsumerHeartbeatAnswer
  | JoinGroupAnswer
  | SyncGroupAnswer
  | readonly LeftMember[]
  | undefined;

export class GroupDecisionBuilder {
  readonly now: Now;
  readonly records: CoordinatorRecord[] = [];
  readonly replies: Reply<Answer>[] = [];
  readonly notices: HeartbeatNowNotice[] = [];

  constructor(now: Now) {
    this.now = now;
  }

  /** Adds the result of a consumer group request: its log records, member notifications and response. */
  addOutcome(call: CallId, { response, records, notices }: Outcome<Answer>): void {
    this.records.push(...records);
    this.notices.push(...notices);
    this.answer(call, response);
  }

  answer(call: CallId, response: Answer): void {
    this.replies.push({ to: call, outcome: { response } });
  }

  get isEmpty(): boolean {
    return this.records.length === 0 && this.replies.length === 0;
  }

  decision(): Decision<Answer, HeartbeatNowNotice> {
    return { records: this.records, replies: this.replies, notices: this.notices };
  }

  refuse(call: CallId, { code, message }: ApiError): void {
    this.replies.push({ to: call, outcome: { refusal: { code, message } } });
  }
}
